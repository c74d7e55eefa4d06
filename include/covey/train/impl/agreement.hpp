// Small collective operations on values of any length.
#pragma once

#include <covey/group/cpu_group.hpp>
#include <covey/storage/error.hpp>
#include <covey/wire/codec.hpp>

#include <array>
#include <cstdint>
#include <string>
#include <vector>

namespace covey::train::detail {

template <class T>
std::string encode_text(const T& value) {
    byte_buffer encoded;
    wire::encode(encoded, value);
    return std::string(as_text(encoded.view()));
}

/// Returns the text of rank `root` on every rank.
inline task<std::string> broadcast_text(const cpu_group* group, std::string text, std::size_t root) {
    std::array<std::uint64_t, 1> size{text.size()};
    co_await group->broadcast(size, root);
    text.resize(size[0]);
    if (!text.empty()) co_await group->broadcast(text, root);
    co_return text;
}

/// Returns on every rank the first text, in rank order, that is not empty.
inline task<std::string> first_text(const cpu_group* group, std::string text) {
    std::array<std::uint64_t, 1> first{text.empty() ? group->size() : group->rank()};
    co_await group->all_reduce(first, minimum);
    if (first[0] == group->size()) co_return std::string();
    co_return co_await broadcast_text(group, std::move(text), first[0]);
}

/// Returns every rank's text on rank 0, and nothing on the others.
inline task<std::vector<std::string>> gather_texts(const cpu_group* group, std::string text) {
    std::vector<std::uint64_t> sizes(group->size(), text.size());
    co_await group->all_gather(sizes);
    std::vector<std::string> all;
    if (group->rank() != 0) {
        co_await group->send(text, 0);
        co_return all;
    }
    all.resize(sizes.size());
    all[0] = std::move(text);
    for (std::size_t rank = 1; rank < all.size(); ++rank) {
        all[rank].resize(sizes[rank]);
        co_await group->receive(all[rank], rank);
    }
    co_return all;
}

/// Awaits `work` on every rank. If it throws a storage error on any rank, all ranks throw storage::storage_error.
inline task<void> succeed_together(const cpu_group* group, task<void> work) {
    std::string failure;
    try {
        co_await std::move(work);
    } catch (const storage::storage_error& cause) {
        failure = cause.what();
    }
    failure = co_await first_text(group, std::move(failure));
    if (!failure.empty()) throw storage::storage_error(failure);
}

}  // namespace covey::train::detail
