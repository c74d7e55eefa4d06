// dict: a durable dictionary that every peer can use.
#pragma once

#include <covey/durable/detail/codec.hpp>
#include <covey/durable/detail/collection.hpp>
#include <covey/durable/detail/names.hpp>
#include <covey/durable/options.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

namespace covey::durable {

/// A handle to a dictionary. Thread-safe, cheap to copy and serializable. Keys and values are compared member by member, and a
/// class with its own serialization by the bytes that it writes.
///
/// Each operation is atomic, and durable when it returns. One that throws may have taken effect. Operations throw `fenced` if the token
/// is outdated, and storage::storage_error.
template <wire::serializable Key, wire::serializable Value>
class dict {
public:
    /// An empty handle, whose operations throw errc::bad_argument.
    dict() = default;

    /// Opens the dictionary, or creates it. Throws `suspended` if it holds other types.
    static task<dict> open(std::string_view name, const open_options& options = {}) {
        return wrap(detail::collection::open("dicts", name, options, wire::signature_schema<Key, Value>(), detail::names_of<Key, Value>()));
    }

    /// Returns the value, or nothing if the key is absent.
    task<std::optional<Value>> get(const Key& key) const { return value_of(call({.what = op::get, .key = detail::encode<Key>(key)})); }
    /// Sets the value, replacing any other.
    task<void> put(const Key& key, const Value& value) const { return detail::reply_ignored(write(op::put, key, value, std::nullopt)); }
    /// Sets the value if the key is absent, and returns whether it did.
    task<bool> insert(const Key& key, const Value& value) const { return detail::reply_ok(write(op::exchange, key, value, std::nullopt)); }
    /// Sets the value if it is `expected`, and returns whether it did.
    task<bool> replace(const Key& key, const Value& expected, const Value& value) const {
        return detail::reply_ok(write(op::exchange, key, value, detail::encode<Value>(expected)));
    }
    /// Removes the key, and returns whether it was present.
    task<bool> erase(const Key& key) const { return detail::reply_ok(call({.what = op::erase, .key = detail::encode<Key>(key)})); }
    /// Returns the number of keys.
    task<std::uint64_t> size() const { return detail::reply_number(m_items.call({.what = op::size})); }
    /// Returns all entries, in no particular order. They are read in pages of 1 MiB, between which other operations may run.
    task<std::vector<std::pair<Key, Value>>> items() const { return read_all(m_items); }

    /// Makes it serializable.
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_items);
    }

private:
    using op = detail::operation;

    task<detail::reply> call(detail::request asked) const {
        return m_items.call(std::move(asked), detail::canonicalizer_of<Key>(), detail::canonicalizer_of<Value>());
    }

    task<detail::reply> write(op what, const Key& key, const Value& value, std::optional<std::string>&& expected) const {
        return call({.what = what, .key = detail::encode(key), .value = detail::encode(value), .expected = std::move(expected)});
    }

    static task<dict> wrap(task<detail::collection> opening) {
        dict result;
        result.m_items = co_await std::move(opening);
        co_return result;
    }

    static task<std::optional<Value>> value_of(task<detail::reply> pending) {
        const detail::reply given = co_await std::move(pending);
        if (!given.ok) co_return std::nullopt;
        co_return std::optional<Value>(std::in_place, detail::decode<Value>(given.values.at(0)));
    }

    static task<std::vector<std::pair<Key, Value>>> read_all(detail::collection from) {
        std::vector<std::pair<Key, Value>> all;
        for (detail::request next{.what = op::scan};; next.number = 1) {
            const detail::reply page = co_await from.call(next);
            for (std::size_t i = 0; i + 1 < page.values.size(); i += 2) {
                all.emplace_back(detail::decode<Key>(page.values[i]), detail::decode<Value>(page.values[i + 1]));
            }
            if (!page.ok) co_return all;
            next.key = page.values.at(page.values.size() - 2);
        }
    }

    detail::collection m_items;
};

}  // namespace covey::durable
