// What the storage tests share, including the contract that every backend must meet.
#pragma once

#include <cluster/process.hpp>
#include <covey/sched/default_pool.hpp>
#include <covey/storage.hpp>
#include <support/s3_environment.hpp>

#include <catch2/catch.hpp>

#include <string>
#include <vector>

namespace covey_test::storage {

using covey::as_bytes_view;
using covey::sync_wait;
using covey::storage::storage_error;
using covey::storage::store;
using keys = std::vector<std::string>;

inline void put(const store& blobs, std::string_view key, std::string_view value) { sync_wait(blobs.put(key, as_bytes_view(value))); }
inline bool create(const store& blobs, std::string_view key, std::string_view value) {
    return sync_wait(blobs.create(key, as_bytes_view(value)));
}
inline std::string get(const store& blobs, std::string_view key) {
    const auto value = sync_wait(blobs.get(key));
    return value ? std::string(covey::as_text(*value)) : "(absent)";
}
inline keys list(const store& blobs, std::string_view prefix = {}) { return sync_wait(blobs.list(prefix)); }

/// Checks an empty location that other processes can open too. They compete to create `races` keys.
void check_contract(const std::string& location, int races);

}  // namespace covey_test::storage
