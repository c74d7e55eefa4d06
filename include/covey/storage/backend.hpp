// backend: the blocking interface below a store.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/storage/error.hpp>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace covey::storage {

/// The contents of a blob.
using bytes = std::vector<std::byte>;

/// What a write does if its key exists.
enum class write_mode {
    replace,    ///< replaces the value
    if_absent,  ///< keeps the value
};

/// Keeps raw bytes under keys. Implement it to add a kind of storage, or wrap one to inject faults. The store validates keys, adds and
/// checks the blob header, and sorts listings. Methods may block, are called from several threads at once, and throw storage_error.
class backend {
public:
    virtual ~backend() = default;

    /// Stores `head` followed by `body`, atomically and durably. Returns false if the mode is `if_absent` and the key exists.
    virtual bool write(const std::string& key, bytes_view head, bytes_view body, write_mode mode) = 0;
    /// Returns the stored bytes, or nothing if the key does not exist.
    virtual std::optional<bytes> read(const std::string& key) = 0;
    /// Returns whether the key exists.
    virtual bool exists(const std::string& key) = 0;
    /// Returns the keys that begin with `prefix`, in any order.
    virtual std::vector<std::string> list(const std::string& prefix) = 0;
    /// Removes the key if it exists.
    virtual void remove(const std::string& key) = 0;
    /// Returns a name for messages, without credentials.
    virtual std::string location() const = 0;

    /// Returns whether append() works, and every process sees its bytes and all new keys at once.
    virtual bool can_append() { return false; }
    /// Adds bytes durably to a key that has `size` bytes. A failure or crash may leave some of them.
    virtual void append(const std::string& key, std::uint64_t /*size*/, bytes_view /*data*/) {
        throw storage_error("cannot append to " + key + " in " + location() + ": this storage cannot append");
    }
};

/// Returns the built-in backend for a location, as store::open() does.
std::shared_ptr<backend> open_backend(std::string_view location);

class s3_session;

/// Returns the backend for the objects below a prefix of a bucket. The prefix is empty or has no final slash, and is not validated.
/// Throws errc::bad_argument in a build without S3.
std::shared_ptr<backend> open_s3_backend(std::string_view bucket, std::string_view prefix, const s3_session& session);

}  // namespace covey::storage
