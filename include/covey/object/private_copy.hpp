// private_copy: a writable copy of an object's bytes that shares their memory until it is written.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/core/config.hpp>

#include <cstddef>
#include <memory>
#include <span>

namespace covey {

/// For libraries that cannot promise to leave their input unchanged, such as those whose tensors are always writable. A write copies only
/// the page that it touches. Bytes outside shared memory, such as those of a small object, are copied at once.
class private_copy {
public:
    /// `original` is part of an object_view, which must outlive the copy. Throws std::bad_alloc.
    explicit private_copy(bytes_view original);

    /// Returns the copy, which is aligned as the original is.
    std::span<std::byte> bytes() const noexcept { return m_bytes; }

private:
    std::shared_ptr<void> m_mapping;
    std::span<std::byte> m_bytes;
};

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/object/impl/private_copy.ipp>
#endif
