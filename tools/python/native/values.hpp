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

/// `arrays` has a NumPy array for each of the message's.
inline nb::object value_to_python(const foreign::value& from, const nb::list& arrays, int depth = 0) {
    if (depth > max_depth) throw std::length_error("a value from C++ is nested more than 200 levels deep");
    const auto inner = [&](const foreign::value& each) { return value_to_python(each, arrays, depth + 1); };
    if (const auto* const truth = std::get_if<bool>(&from.data)) return nb::cast(*truth);
    if (const auto* const number = std::get_if<std::int64_t>(&from.data)) return nb::cast(*number);
    if (const auto* const number = std::get_if<std::uint64_t>(&from.data)) return nb::cast(*number);
    if (const auto* const number = std::get_if<double>(&from.data)) return nb::cast(*number);
    if (const auto* const text = std::get_if<std::string>(&from.data)) return text_to_python(*text);
    if (const auto* const data = std::get_if<foreign::binary>(&from.data)) return nb::bytes(data->bytes.data(), data->bytes.size());
    if (const auto* const at = std::get_if<foreign::array_index>(&from.data)) return arrays[at->index];
    if (const auto* const list = std::get_if<foreign::sequence>(&from.data)) {
        nb::list all;
        for (const foreign::value& each : list->items) all.append(inner(each));
        return list->is_tuple ? checked(PyList_AsTuple(all.ptr())) : all;
    }
    const auto* const pairs = std::get_if<foreign::dictionary>(&from.data);
    if (pairs == nullptr) return nb::none();
    if (pairs->items.size() % 2 != 0) throw std::invalid_argument("a key from C++ has no value");
    nb::dict all;
    for (std::size_t i = 0; i < pairs->items.size(); i += 2) {
        if (PyDict_SetItem(all.ptr(), inner(pairs->items[i]).ptr(), inner(pairs->items[i + 1]).ptr()) != 0) throw nb::python_error();
    }
    return all;
}

}  // namespace pycovey
