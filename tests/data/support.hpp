// What the tests of datasets share.
#pragma once

#include <covey/data.hpp>

#include <call/support.hpp>
#include <cluster/process.hpp>

#include <algorithm>
#include <cstdint>
#include <numeric>
#include <string>
#include <vector>

namespace covey_test_data {

namespace data = covey::data;
using covey_test::temporary_directory;
using covey_test_call::group;
using numbers = std::vector<std::int64_t>;

/// Blocks so small that a few thousand rows make many partitions.
constexpr data::run_options small_blocks{.block_kib = 16};

inline numbers first_numbers(std::size_t count) {
    numbers all(count);
    std::iota(all.begin(), all.end(), 0);
    return all;
}

template <class T>
std::vector<T> sorted(std::vector<T> values) {
    std::sort(values.begin(), values.end());
    return values;
}

/// Returns the message of the data_error that the task throws.
template <class T>
std::string failure_of(covey::peer& self, covey::task<T> work) {
    try {
        self.run(std::move(work));
    } catch (const data::data_error& e) {
        return e.what();
    }
    return "no failure";
}

template <class T>
covey::task<std::optional<T>> next_of(covey::stream<T>* from) {
    co_return co_await from->next();
}

/// Reads a stream to its end.
template <class T>
std::vector<T> drain(covey::peer& self, covey::stream<T> from) {
    std::vector<T> all;
    while (std::optional<T> each = self.run(next_of(&from))) all.push_back(std::move(*each));
    return all;
}

template <class T>
std::vector<T> flattened(const std::vector<std::vector<T>>& batches) {
    std::vector<T> all;
    for (const std::vector<T>& each : batches) all.insert(all.end(), each.begin(), each.end());
    return all;
}

inline const data::operator_statistics& operator_named(const data::run_statistics& all, std::string_view prefix) {
    const auto at =
        std::find_if(all.operators.begin(), all.operators.end(), [prefix](const auto& each) { return each.name.starts_with(prefix); });
    REQUIRE(at != all.operators.end());
    return *at;
}

}  // namespace covey_test_data
