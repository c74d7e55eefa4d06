// appender: extends a blob with one synchronization of the disk for each addition.
#pragma once

#include <covey/storage/backend.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

namespace covey::storage {

/// The only writer of a blob from store::create_appendable(). Move-only, and not thread-safe. It keeps no file open.
class appender {
public:
    /// Continues the key `prefix + key`, which has `size` stored bytes. Use store::create_appendable() instead.
    appender(std::shared_ptr<backend> target, std::string prefix, std::string_view key, std::uint64_t size)
        : m_backend(std::move(target)), m_prefix(std::move(prefix)), m_key(key), m_size(size) {}
    appender(appender&&) noexcept = default;
    appender& operator=(appender&&) noexcept = default;

    /// Adds less than 4 GiB to the value, durably. Readers see all of the addition or none, also after a crash. `value` and this object must
    /// outlive the task. Throws storage_error; the addition may then have taken effect, and all later ones are refused.
    task<void> append(bytes_view value);
    /// The same, and returns whether the key `fence` was still absent afterwards. If so, a process that creates that key and then reads
    /// this blob sees the addition.
    task<bool> append_before(bytes_view value, std::string_view fence);

private:
    task<bool> run(bytes_view value, std::string fence);

    std::shared_ptr<backend> m_backend;  // null during an append, and after a failed one
    std::string m_prefix, m_key;
    std::uint64_t m_size;
};

}  // namespace covey::storage
