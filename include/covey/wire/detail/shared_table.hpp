// The objects behind the shared_ptrs of one message.
#pragma once

#include <covey/core/config.hpp>

#include <cstdint>
#include <memory>
#include <typeinfo>

namespace covey::wire::detail {

/// Numbers objects as they are completed. A reference is the distance back to one, from 1, so encoded values can be concatenated.
/// Allocates on first use. The functions throw errc::bad_message, which `encode` turns into errc::bad_argument.
class shared_table {
public:
    shared_table() noexcept = default;
    shared_table(const shared_table&) = delete;
    shared_table& operator=(const shared_table&) = delete;
    ~shared_table() {
        if (m_state != nullptr) destroy(m_state);
    }

    /// For the encoder: returns the reference to an object, or 0 if the caller must write it now. Throws for a cycle.
    std::uint64_t find(const void* address, const std::type_info& type);
    /// For the decoder: returns the object behind a reference. Throws unless there is one of this type.
    std::shared_ptr<void> resolve(std::uint64_t distance, const std::type_info& type);
    /// For the decoder: returns the type of the object behind a reference. Throws unless there is one.
    const std::type_info& type_of(std::uint64_t distance);

    /// Called before and after an object is written or read. The table keeps it alive, so its address stays unique.
    void begin();
    void end(std::shared_ptr<void> object, const std::type_info& type);

private:
    struct state;
    state& get();
    static void destroy(state* all) noexcept;

    state* m_state = nullptr;
};

}  // namespace covey::wire::detail

#ifndef COVEY_COMPILED
#include <covey/wire/impl/shared_table.ipp>
#endif
