// Handles of objects as they travel: in messages, and inside other objects.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/object/detail/inner_objects.hpp>
#include <covey/object/detail/object_id.hpp>
#include <covey/task/task.hpp>
#include <covey/wire/layout.hpp>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <utility>
#include <vector>

namespace covey::detail {

struct block;
class content;
class locality;
struct object_memory;

// What handles and views need of an object, for who need not know what else there is to it; see object_state.

const object_id& id_of(const object_state& object) noexcept;
std::uint64_t bytes_of(const object_state& object) noexcept;
bool is_here(const object_state& object) noexcept;
void add_to(const object_state& object, locality& near);
bytes_view see(const content& all) noexcept;
task<std::shared_ptr<const content>> get_content(std::shared_ptr<object_state> object);
/// What was last made of its bytes.
std::shared_ptr<const void> value_of(const object_state& object) noexcept;
void set_value(object_state& object, const std::shared_ptr<const void>& made) noexcept;
/// Has other peers keep copies, before anybody else has a handle. Throws errc::unreachable when fewer than `replicas` can.
task<void> replicate(std::shared_ptr<object_state> object, unsigned count, bool warns_of_few_hosts = true);

struct written_handle {
    object_info about;
    peer_id sender;
    std::uint64_t number = 0;  ///< by which the sender keeps the object until it has come; 0: it lies in another object, which keeps it
};

/// Null: a handle of nothing. Throws errc::overloaded, errc::shut_down.
written_handle write_handle(const std::shared_ptr<object_state>& object);
/// Throws errc::no_peer on a thread that neither reads a message for a peer nor runs a coroutine of one.
std::shared_ptr<object_state> read_handle(const written_handle& handle);

/// While it is there, handles that this thread writes go into an object, which keeps theirs.
class writing_handles {
public:
    /// `outlives_job`: a later run of the job reads the bytes, so the handle of a named actor is written as its name alone.
    explicit writing_handles(bool outlives_job = false) noexcept;
    writing_handles(const writing_handles&) = delete;
    writing_handles& operator=(const writing_handles&) = delete;
    ~writing_handles();

    static bool outlives_job() noexcept;
    inner_objects written() const { return m_written; }
    void add(std::shared_ptr<object_state> object);

private:
    writing_handles* const m_outer;
    const bool m_outlives_job;
    inner_objects m_written;
};

/// While it is there, handles that this thread reads come out of an object, which `within` keeps.
class reading_handles {
public:
    explicit reading_handles(std::shared_ptr<const void> within) noexcept;
    reading_handles(const reading_handles&) = delete;
    reading_handles& operator=(const reading_handles&) = delete;
    ~reading_handles();

    const std::shared_ptr<const void>& within() const noexcept { return m_within; }

private:
    reading_handles* const m_outer;
    const std::shared_ptr<const void> m_within;
};

/// A handle of an object of any type.
struct any_object {
    std::shared_ptr<object_state> state;
};

/// A value as it would travel, and the objects whose handles are in it.
struct encoded_value {
    byte_buffer bytes;
    inner_objects inner;
};

/// Makes an object of the awaiting coroutine's peer. `inner`: the objects whose handles are among its bytes.
task<std::shared_ptr<object_state>> put_memory(object_memory memory, inner_objects inner = {});
task<std::shared_ptr<object_state>> put_memory(std::shared_ptr<const block> memory, std::size_t bytes);
/// The same with a copy of these bytes.
task<std::shared_ptr<object_state>> put_bytes(bytes_view bytes, inner_objects inner = {});
task<std::shared_ptr<object_state>> put_encoded(encoded_value value);
/// Copies the bytes before it returns. Blocks while other objects are written to disk to make room.
task<std::shared_ptr<object_state>> put_copy_of(bytes_view bytes);
task<std::vector<peer_id>> find_readers(std::shared_ptr<object_state> object);

}  // namespace covey::detail

/// Handles travel; see object/README.md.
template <>
struct covey::wire::layout<covey::detail::any_object> {
    using parts = type_list<>;

    template <class Out>
    static void save(Out& out, const covey::detail::any_object& o) {
        const covey::detail::written_handle handle = covey::detail::write_handle(o.state);
        out.raw(&handle, sizeof handle);
    }
    template <class In>
    static void load(In& in, covey::detail::any_object& o) {
        covey::detail::written_handle handle;
        in.raw(&handle, sizeof handle);
        o.state = covey::detail::read_handle(handle);
    }
};

#ifndef COVEY_COMPILED
#include <covey/object/impl/handle.ipp>
#endif
