// store: durable, checksummed blobs under keys.
#pragma once

#include <covey/storage/appender.hpp>
#include <covey/storage/backend.hpp>
#include <covey/storage/error.hpp>
#include <covey/task/task.hpp>
#include <covey/wire/layout.hpp>

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace covey::storage {

/// A handle to blobs in a directory or an S3 bucket. Thread-safe, cheap to copy, and serializable.
///
/// A key is a relative path such as "step-7/rank-0". A key must not also be the folder of another key. Operations throw
/// errc::bad_argument for an invalid key and storage_error for failed I/O. Their tasks keep copies of the handle and the key, and run
/// the I/O in covey::blocking, so an operation that has begun cannot be stopped.
class store {
public:
    /// An empty handle, whose operations throw errc::bad_argument.
    store() = default;
    /// A store over a custom backend. Serializing it throws errc::bad_argument.
    explicit store(std::shared_ptr<backend> custom);

    /// Returns the store in a directory, or at "s3://bucket/prefix". Makes a relative directory absolute, and does no I/O: the first
    /// write creates the directory. Throws errc::bad_argument for an invalid location.
    static store open(std::string_view location);

    /// Returns the store whose key K is the key "prefix/K" of this store.
    store sub(std::string_view prefix) const;
    /// Returns the absolute directory or the URI, without a final slash. It is empty for an empty handle.
    std::string location() const;
    /// Returns false for an empty handle.
    explicit operator bool() const noexcept { return m_backend != nullptr; }

    /// Stores a value durably, replacing any other. Readers see the old value or the new one. `value` must outlive the task.
    task<void> put(std::string_view key, bytes_view value) const;
    /// The same, but the task owns the value.
    task<void> put(std::string_view key, bytes&& value) const;
    /// Stores a value unless the key exists, and returns whether it did. Of concurrent calls, one succeeds. `value` must outlive the task.
    task<bool> create(std::string_view key, bytes_view value) const;
    /// The same, but the task owns the value.
    task<bool> create(std::string_view key, bytes&& value) const;
    /// Stores an empty value that only the result can extend. Returns nothing if the key exists, or unless the store is on a local disk.
    task<std::optional<appender>> create_appendable(std::string_view key) const;

    /// Returns the value, or nothing if the key does not exist. Throws `corrupt` or `unsupported_version` if it cannot be decoded.
    task<std::optional<bytes>> get(std::string_view key) const;
    /// As get(), but leaves out damaged additions at the end instead of throwing.
    task<std::optional<bytes>> salvage(std::string_view key) const;
    /// Returns whether the key exists, without checking its value.
    task<bool> exists(std::string_view key) const;
    /// Returns the whole keys that begin with `prefix`, at any depth, sorted by bytes. "a/" selects a folder; "a" also matches "ab".
    task<std::vector<std::string>> list(std::string_view prefix = {}) const;
    /// Removes the key if it exists.
    task<void> remove(std::string_view key) const;

private:
    friend struct wire::layout<store>;
    std::string serialized_root() const;
    static store deserialize(const std::string& root, const std::string& prefix);

    std::shared_ptr<backend> m_backend;
    std::string m_prefix;  // empty, or ends with a slash
    bool m_custom = false;
};

}  // namespace covey::storage

/// @cond
template <>
struct covey::wire::layout<covey::storage::store> {
    using parts = type_list<std::string, std::string>;

    template <class Out>
    static void save(Out& out, const storage::store& value) {
        const std::string root = value.serialized_root();
        out(root, value.m_prefix);
    }
    template <class In>
    static void load(In& in, storage::store& value) {
        std::string root, prefix;
        in(root, prefix);
        value = storage::store::deserialize(root, prefix);
    }
};
/// @endcond
