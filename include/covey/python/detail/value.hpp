// Values that describe their own types, as both languages exchange them.
#pragma once

#include <covey/object/range.hpp>

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <variant>
#include <vector>

namespace covey::python::detail {

using byte_view = object_view<std::vector<std::uint8_t>>;

/// The elements of an array in row-major order. They are either in `copied`, or at `offset` in `shared`.
struct tensor {
    std::string type;  ///< NumPy's name, such as "float32"
    std::vector<std::uint64_t> shape;
    std::string copied;
    byte_object shared;
    std::uint64_t offset = 0;
    std::shared_ptr<const byte_view> view;  ///< of `shared`, once it is fetched; not sent

    /// Returns the elements of a fetched tensor. Throws errc::bad_message unless they are aligned, and as many as the shape says.
    std::span<const std::uint8_t> bytes(std::size_t element_size) const;

    template <class Archive>
    void serialize(Archive& archive) {
        archive(type, shape, copied, shared, offset);
    }
};

struct value;

struct binary {
    std::string bytes;
};
struct array_index {
    std::uint64_t index = 0;  ///< in message::arrays
};
struct sequence {
    std::vector<value> items;
    bool is_tuple = false;

    template <class Archive>
    void serialize(Archive& archive) {
        archive(items, is_tuple);
    }
};
struct dictionary {
    std::vector<value> items;  ///< keys and values in turn

    template <class Archive>
    void serialize(Archive& archive) {
        archive(items);
    }
};

struct value {
    /// The order is part of the wire format. std::uint64_t is used only above the range of std::int64_t.
    std::variant<std::monostate, bool, std::int64_t, std::uint64_t, double, std::string, binary, sequence, dictionary, array_index> data;

    template <class Archive>
    void serialize(Archive& archive) {
        archive(data);
    }
};

struct message {
    value root;
    std::vector<tensor> arrays;
};

}  // namespace covey::python::detail
