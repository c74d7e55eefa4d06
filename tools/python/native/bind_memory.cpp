// Objects, and the messages of C++ programs.
#include <python/native/bindings.hpp>
#include <python/native/ensembles.hpp>

#include <array>

namespace pycovey {

using namespace nb::literals;

namespace {

/// Returns the descriptor of the segment that the memory is in, and its offset there.
std::optional<std::pair<int, std::size_t>> locate(const memory& self) {
    const auto at = extension::segment_files::of_process().locate(std::as_bytes(self.bytes));
    if (!at) return std::nullopt;
    return std::pair(at->descriptor, at->offset);
}

memory map_segment(int descriptor, std::size_t size) {
    const auto made = std::make_shared<const extension::mapped_segment>(descriptor, size);
    return memory::of(made, {reinterpret_cast<const char*>(made->data()), size});
}

/// Returns how many bytes at the start of two buffers, or at their end, are equal.
std::size_t common_size(nb::handle one, nb::handle other, bool is_from_end) {
    const borrowed_bytes first(one), second(other);
    const without_gil unlocked;
    const std::size_t limit = std::min(first.text().size(), second.text().size());
    std::size_t equal = 0;
    for (const std::size_t step : {std::size_t{4096}, std::size_t{1}}) {
        const auto next = [&](std::string_view all) { return all.substr(is_from_end ? all.size() - equal - step : equal, step); };
        while (limit - equal >= step && next(first.text()) == next(second.text())) equal += step;
    }
    return equal;
}

py_call follow_shared(const actor_handle& origin) {
    const result_ptr created = origin.self->link.creation->get();
    const session_ptr& home = origin.self->home;
    return {owned<call>(home->follow(std::get<covey::actor<shared_future>>(created->data.handles.at(0)))), owned<session>(home)};
}

std::size_t count_instances(const actor_handle& of) {
    const result_ptr created = of.self->link.creation->get();
    return created != nullptr && created->pool != nullptr ? ready_instances(*created->pool) : 0;
}

nb::object encode_message(nb::handle value, std::uint8_t kind, const nb::list& texts) {
    flat_message flat;
    flat.kind = kind;
    for (const nb::handle each : texts) flat.texts.push_back(text_from_python(each));
    std::vector<outgoing_array> arrays;
    flat.root = value_from_python(value, arrays);
    nb::list handles;
    for (outgoing_array& each : arrays) {
        if (each.self.is_shared) handles.append(each.shared);
        flat.arrays.push_back(std::move(each.self));
    }
    const std::string bytes = encode(flat);
    return nb::make_tuple(nb::bytes(bytes.data(), bytes.size()), handles);
}

nb::object decode_message(nb::handle bytes, nb::handle handles, nb::handle make_array) {
    const flat_message flat = decode(borrowed_bytes(bytes).text());
    nb::list arrays, texts;
    std::size_t used = 0;
    for (const flat_message::array& each : flat.arrays) {
        const nb::object elements = each.is_shared ? nb::object(handles[used++]) : nb::bytes(each.copied.data(), each.copied.size());
        arrays.append(make_array(each.type, each.shape, elements, each.offset));
    }
    for (const std::string& each : flat.texts) texts.append(text_to_python(each));
    return nb::make_tuple(flat.kind, flat.instance, texts, value_to_python(flat.root, arrays));
}

}  // namespace

void bind_memory(nb::module_& m) {
    static std::array<PyType_Slot, 2> slots{{{Py_bf_getbuffer, reinterpret_cast<void*>(&memory::get_buffer)}, {0, nullptr}}};
    nb::class_<memory>(m, "Memory", nb::type_slots(slots.data()))
        .def("copy_on_write", &memory::copy_on_write)
        .def("of_object", &memory::of_object)
        .def("locate", &locate)
        .def_ro("blob", &memory::whole)
        .def_prop_ro("address", [](const memory& self) { return reinterpret_cast<std::uintptr_t>(self.bytes.data()); });
    m.def("map_segment", &map_segment);
    m.def("address_of", [](nb::handle buffer) { return reinterpret_cast<std::uintptr_t>(borrowed_bytes(buffer).text().data()); });
    m.def("common_size", &common_size);
    nb::class_<blob>(m, "Blob")
        .def("memory", [](const blob& self) { return self.self->view != nullptr ? std::optional(memory::of(self)) : std::nullopt; })
        .def("fetch",
             [](const blob& self, bool may_copy) {
                 return py_call{owned<call>(self.self->home->get(self.self->data, may_copy)), owned<session>(self.self->home)};
             })
        .def("keep", [](const blob& self, const py_call& fetched) { self.self->view = fetched.self->get()->fetched.at(self.self->data); })
        .def_prop_ro("size", [](const blob& self) { return self.self->data.size_bytes(); });
    nb::class_<actor_handle>(m, "Actor")
        .def("ready_instances", &count_instances)
        .def("follow", &follow_shared)
        .def_prop_ro("creation", [](const actor_handle& self) {
            return py_call{owned<call>(self.self->link.creation), owned<session>(self.self->home)};
        });
    nb::class_<outgoing_array>(m, "Array")
        .def(nb::new_([](std::string type, std::vector<std::uint64_t> shape, nb::handle elements, std::uint64_t offset) {
            outgoing_array made{{std::move(type), std::move(shape), {}, offset, PyObject_CheckBuffer(elements.ptr()) == 0}, nb::none()};
            if (made.self.is_shared) made.shared = nb::borrow(elements);
            if (!made.self.is_shared) made.self.copied = borrowed_bytes(elements).text();
            return made;
        }));
    m.def("encode_message", &encode_message, "value"_a.none(), "kind"_a, "texts"_a);
    m.def("decode_message", &decode_message, "data"_a, "handles"_a.none(), "make_array"_a);
}

}  // namespace pycovey
