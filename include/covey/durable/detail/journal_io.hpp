// All that a journal needs of the outside world, so that a simulation can replace it.
#pragma once

#include <covey/storage/store.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace covey::durable::detail {

/// As storage::appender.
class journal_appender {
public:
    virtual ~journal_appender() = default;
    virtual task<bool> append_before(bytes_view value, std::string fence) = 0;
};

/// The operations are those of storage::store. A write that throws may still take effect, even later.
class journal_io {
public:
    virtual ~journal_io() = default;

    virtual task<bool> create(std::string key, bytes_view value) = 0;
    virtual task<void> put(std::string key, bytes_view value) = 0;
    virtual task<std::optional<storage::bytes>> get(std::string key) = 0;
    virtual task<std::optional<storage::bytes>> salvage(std::string key) = 0;
    virtual task<std::unique_ptr<journal_appender>> create_appendable(std::string key) = 0;
    virtual task<bool> exists(std::string key) = 0;
    virtual task<std::vector<std::string>> list() = 0;
    virtual task<void> remove(std::string key) = 0;
    virtual std::string location() const = 0;

    /// Returns nanoseconds since 1970.
    virtual std::uint64_t wall_time() = 0;
    virtual std::uint64_t random() = 0;
};

std::shared_ptr<journal_io> io_of(storage::store store);

}  // namespace covey::durable::detail
