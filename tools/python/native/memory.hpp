// Memory and handles of the runtime as Python objects.
#pragma once

#include <python/native/gil.hpp>
#include <python/native/session.hpp>

#include <covey/object/private_copy.hpp>

#include <cstring>
#include <span>

namespace pycovey {

/// covey._native.Blob: an object of bytes.
struct blob {
    struct state {
        std::shared_ptr<session> home;
        covey::byte_object data;
        std::shared_ptr<const foreign::byte_view> view;  ///< null until it is fetched
    };
    owned<state> self;

    static blob of(std::shared_ptr<session> home, covey::byte_object data, std::shared_ptr<const foreign::byte_view> view) {
        return {owned<state>(std::make_shared<state>(state{std::move(home), std::move(data), std::move(view)}))};
    }
};

/// covey._native.Memory: has the buffer protocol.
struct memory {
    owned<const void> keeper;
    std::span<const std::uint8_t> bytes;
    bool is_writable = false;
    nb::object whole = nb::none();  ///< the Blob, if these are all bytes of an object
    nb::object owner = nb::none();  ///< the Blob that they are part of

    static memory of(const blob& fetched) {
        const std::shared_ptr<const foreign::byte_view>& view = fetched.self->view;
        if (view == nullptr) throw std::logic_error("the object has not been fetched");
        return {owned<const void>(view), **view, false, nb::cast(fetched, nb::rv_policy::copy)};
    }
    static memory of(std::shared_ptr<const void> keeper, std::string_view text) {
        return {owned<const void>(std::move(keeper)), {reinterpret_cast<const std::uint8_t*>(text.data()), text.size()}};
    }

    std::span<const std::uint8_t> part(std::size_t offset, std::size_t size) const {
        if (offset > bytes.size() || size > bytes.size() - offset) throw std::out_of_range("the part is outside the memory");
        return bytes.subspan(offset, size);
    }
    /// Returns the part that is an object of the worker's peer, which `proxy` keeps alive.
    memory of_object(std::size_t offset, std::size_t size, const nb::object& proxy) const {
        return {keeper, part(offset, size), false, proxy, proxy};
    }
    /// Returns a writable copy of a part, which shares its pages until they are written.
    memory copy_on_write(std::size_t offset, std::size_t size) const {
        using both = std::pair<std::shared_ptr<const void>, covey::private_copy>;
        const auto made = std::make_shared<const both>(keeper.get(), covey::private_copy(std::as_bytes(part(offset, size))));
        return {
            owned<const void>(made), {reinterpret_cast<const std::uint8_t*>(made->second.bytes().data()), size}, true, nb::none(), owner};
    }

    static int get_buffer(PyObject* exporter, Py_buffer* view, int flags) {
        const memory& self = *nb::inst_ptr<memory>(exporter);
        static std::uint8_t nothing = 0;
        auto* const first = self.bytes.empty() ? &nothing : const_cast<std::uint8_t*>(self.bytes.data());
        return PyBuffer_FillInfo(view, exporter, first, static_cast<Py_ssize_t>(self.bytes.size()), self.is_writable ? 0 : 1, flags);
    }
};

/// Reads a contiguous Python buffer as long as it lives.
class borrowed_bytes {
public:
    explicit borrowed_bytes(nb::handle from) {
        if (PyObject_GetBuffer(from.ptr(), &m_view, PyBUF_SIMPLE) != 0) throw nb::python_error();
    }
    borrowed_bytes(const borrowed_bytes&) = delete;
    borrowed_bytes& operator=(const borrowed_bytes&) = delete;
    ~borrowed_bytes() { PyBuffer_Release(&m_view); }

    std::string_view text() const noexcept { return {static_cast<const char*>(m_view.buf), static_cast<std::size_t>(m_view.len)}; }

private:
    Py_buffer m_view{};
};

/// covey._native.Actor.
struct actor_handle {
    struct state {
        std::shared_ptr<session> home;
        actor_link link;
    };
    owned<state> self;

    static actor_handle of(std::shared_ptr<session> home, call_ptr creation) {
        return {owned<state>(std::make_shared<state>(state{std::move(home), {std::move(creation)}}))};
    }
};

inline void require_same(const std::shared_ptr<session>& home, const std::shared_ptr<session>& current) {
    if (home != current) throw covey::error(covey::errc::shut_down, "this object or actor belongs to workers that have shut down");
}

/// The actors among the handles must have been created.
inline payload payload_of(const std::shared_ptr<session>& current, nb::handle bytes, nb::handle handles) {
    payload made{std::string(borrowed_bytes(bytes).text()), {}};
    if (handles.is_none()) return made;
    for (const nb::handle each : handles) {
        if (nb::isinstance<blob>(each)) {
            const blob& object = nb::cast<const blob&>(each);
            require_same(object.self->home, current);
            made.handles.emplace_back(object.self->data);
            continue;
        }
        const actor_handle& actor = nb::cast<const actor_handle&>(each);
        require_same(actor.self->home, current);
        const result_ptr created = actor.self->link.creation->get();
        if (created == nullptr || created->data.handles.empty()) throw std::logic_error("the actor has not been created");
        made.handles.push_back(created->data.handles.front());
    }
    return made;
}

/// Returns a tuple of the bytes and the list of handles, which is None if it is empty.
inline nb::object to_python(const std::shared_ptr<session>& home, const payload_ptr& from, const fetched_objects& fetched = {}) {
    constexpr std::size_t max_copied = 4096;
    const std::string& text = from->bytes;
    const nb::object bytes = text.size() <= max_copied ? nb::bytes(text.data(), text.size()) : nb::cast(memory::of(from, text));
    if (from->handles.empty()) return nb::make_tuple(bytes, nb::none());
    nb::list handles;
    for (const handle& each : from->handles) {
        if (const auto* const data = std::get_if<covey::byte_object>(&each)) {
            const auto known = fetched.find(*data);
            handles.append(blob::of(home, *data, known != fetched.end() ? known->second : nullptr));
            continue;
        }
        result created;
        created.data.handles.push_back(each);
        const call_ptr creation = std::make_shared<call>();
        creation->finish(std::move(created));
        handles.append(actor_handle::of(home, creation));
    }
    return nb::make_tuple(bytes, handles);
}

}  // namespace pycovey
