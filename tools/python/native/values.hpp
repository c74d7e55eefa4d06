// Converts plain Python values to and from the values that C++ programs read. _convert.py makes other values plain.
#pragma once

#include <python/native/foreign.hpp>
#include <python/native/memory.hpp>

#include <nanobind/stl/string.h>
#include <nanobind/stl/vector.h>

namespace pycovey {

/// covey._native.Array: an array on its way to C++.
struct outgoing_array {
    flat_message::array self;
    nb::object shared;  ///< the Blob with its elements, unless they are copied
};

inline constexpr int max_depth = 200;

inline nb::object checked(PyObject* made) {
    if (made == nullptr) throw nb::python_error();
    return nb::steal(made);
}

/// Bytes that are not UTF-8 survive a round trip, as they do in file names.
inline nb::object text_to_python(std::string_view text) {
    return checked(PyUnicode_DecodeUTF8(text.data(), static_cast<Py_ssize_t>(text.size()), "surrogateescape"));
}
inline std::string text_from_python(nb::handle text) {
    return std::string(borrowed_bytes(checked(PyUnicode_AsEncodedString(text.ptr(), "utf-8", "surrogateescape"))).text());
}

inline foreign::value value_from_python(nb::handle from, std::vector<outgoing_array>& arrays, int depth = 0) {
    if (depth > max_depth) throw std::length_error("a value for C++ is nested more than 200 levels deep");
    foreign::value to;
    PyObject* const object = from.ptr();
    if (PyBool_Check(object)) {
        to.data.emplace<bool>(object == Py_True);
    } else if (PyLong_Check(object)) {
        int overflow = 0;
        to.data.emplace<std::int64_t>(PyLong_AsLongLongAndOverflow(object, &overflow));
        if (overflow != 0) to.data.emplace<std::uint64_t>(PyLong_AsUnsignedLongLong(object));
        if (PyErr_Occurred() != nullptr) throw nb::python_error();
    } else if (PyFloat_Check(object)) {
        to.data.emplace<double>(PyFloat_AsDouble(object));
    } else if (PyUnicode_Check(object)) {
        to.data.emplace<std::string>(text_from_python(from));
    } else if (PyBytes_Check(object)) {
        to.data.emplace<foreign::binary>().bytes = borrowed_bytes(from).text();
    } else if (PyList_Check(object) || PyTuple_Check(object)) {
        foreign::sequence& all = to.data.emplace<foreign::sequence>();
        all.is_tuple = PyTuple_Check(object);
        for (const nb::handle each : from) all.items.push_back(value_from_python(each, arrays, depth + 1));
    } else if (PyDict_Check(object)) {
        std::vector<foreign::value>& items = to.data.emplace<foreign::dictionary>().items;
        for (const auto& [key, each] : nb::borrow<nb::dict>(from)) {
            items.push_back(value_from_python(key, arrays, depth + 1));
            items.push_back(value_from_python(each, arrays, depth + 1));
        }
    } else if (!from.is_none()) {
        to.data.emplace<foreign::array_index>().index = arrays.size();
        arrays.push_back(nb::cast<const outgoing_array&>(from));
    }
    return to;
}

/// Converts the values of one message.
class value_reader {
public:
    /// `arrays` has a NumPy array for each of the message's.
    explicit value_reader(nb::list arrays) : m_arrays(std::move(arrays)) {}

    nb::object root(const flat_message& all) const { return read(all.root, 0); }

private:
    nb::object read(const foreign::value& from, int depth) const {
        if (depth > max_depth) throw std::length_error("a value from C++ is nested more than 200 levels deep");
        return std::visit([&](const auto& each) { return convert(each, depth + 1); }, from.data);
    }

    static nb::object convert(std::monostate /*none*/, int /*depth*/) { return nb::none(); }
    template <class Number>
        requires std::is_arithmetic_v<Number>
    static nb::object convert(Number from, int /*depth*/) {
        return nb::cast(from);
    }
    static nb::object convert(const std::string& from, int /*depth*/) { return text_to_python(from); }
    static nb::object convert(const foreign::binary& from, int /*depth*/) { return nb::bytes(from.bytes.data(), from.bytes.size()); }
    nb::object convert(const foreign::sequence& from, int depth) const {
        nb::list all;
        for (const foreign::value& each : from.items) all.append(read(each, depth));
        return from.is_tuple ? checked(PyList_AsTuple(all.ptr())) : all;
    }
    nb::object convert(const foreign::dictionary& from, int depth) const {
        if (from.items.size() % 2 != 0) throw std::invalid_argument("a key from C++ has no value");
        nb::dict all;
        for (std::size_t i = 0; i < from.items.size(); i += 2) {
            if (PyDict_SetItem(all.ptr(), read(from.items[i], depth).ptr(), read(from.items[i + 1], depth).ptr()) != 0)
                throw nb::python_error();
        }
        return all;
    }
    nb::object convert(foreign::array_index at, int /*depth*/) const { return m_arrays[at.index]; }

    nb::list m_arrays;
};

}  // namespace pycovey
