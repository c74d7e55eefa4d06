// array<T>: numbers that C++ and NumPy read in the same memory.
#pragma once

#include <covey/object/object.hpp>
#include <covey/python/detail/value.hpp>

#include <concepts>
#include <cstddef>
#include <memory>
#include <span>
#include <string>
#include <utility>
#include <vector>

namespace covey::python {

/// An element type that NumPy has too.
template <class T>
concept element = (std::integral<T> && sizeof(T) <= 8 && !std::same_as<T, bool>) || std::same_as<T, float> || std::same_as<T, double>;

namespace detail {

template <element T>
std::string type_of_element() {
    return (std::floating_point<T> ? "float" : std::signed_integral<T> ? "int" : "uint") + std::to_string(8 * sizeof(T));
}

/// Fetches the object. An empty shape stands for one dimension. Throws errc::bad_argument if the shape has another number of elements.
task<std::shared_ptr<const tensor>> tensor_of(byte_object data, std::string type, std::size_t element_size,
                                              std::vector<std::uint64_t> shape);

}  // namespace detail

/// An immutable row-major array, which Python sees as a read-only `numpy.ndarray`. Processes of one host share the memory of a large one.
/// Its elements stay valid as long as any copy of it, whatever becomes of the process that made them. Thread-safe.
template <element T>
class array {
public:
    using value_type = T;

    /// Creates an array without elements, of one dimension.
    array() = default;
    /// For the library. @{
    explicit array(std::shared_ptr<const detail::tensor> fetched) : m_tensor(std::move(fetched)) {
        const std::span<const std::uint8_t> bytes = m_tensor->bytes(sizeof(T));
        m_elements = {reinterpret_cast<const T*>(bytes.data()), bytes.size() / sizeof(T)};
    }
    const detail::tensor* tensor() const noexcept { return m_tensor.get(); }
    /// @}

    /// Returns the length of each dimension.
    std::span<const std::uint64_t> shape() const noexcept {
        static constexpr std::uint64_t none = 0;
        return m_tensor != nullptr ? std::span<const std::uint64_t>(m_tensor->shape) : std::span<const std::uint64_t>(&none, 1);
    }
    /// Access to all elements, in row-major order. @{
    const T* data() const noexcept { return m_elements.data(); }
    std::size_t size() const noexcept { return m_elements.size(); }
    const T* begin() const noexcept { return data(); }
    const T* end() const noexcept { return data() + size(); }
    const T& operator[](std::size_t index) const noexcept { return m_elements[index]; }
    /// @}

private:
    std::shared_ptr<const detail::tensor> m_tensor;
    std::span<const T> m_elements;
};

namespace detail {

template <element T>
task<array<T>> array_of(object<std::vector<T>> data, std::vector<std::uint64_t> shape) {
    task<std::shared_ptr<const tensor>> fetching = tensor_of(byte_object(data.state()), type_of_element<T>(), sizeof(T), std::move(shape));
    co_return array<T>(co_await std::move(fetching));
}

template <element T>
task<array<T>> put_array(buffer<T> elements, std::vector<std::uint64_t> shape) {
    object<std::vector<T>> data = co_await covey::put(std::move(elements));
    co_return co_await detail::array_of(std::move(data), std::move(shape));
}

}  // namespace detail

/// `array<float> a = co_await python::share(std::move(buffer), rows, columns)`: makes an array of a buffer from `allocate`, or of an
/// object, without a copy. Without lengths it has one dimension. Throws errc::bad_argument if they do not fit, and as `put` and `get`. @{
template <element T, std::integral... Lengths>
task<array<T>> share(buffer<T> elements, Lengths... shape) {
    return detail::put_array(std::move(elements), {static_cast<std::uint64_t>(shape)...});
}
template <element T, std::integral... Lengths>
task<array<T>> share(object<std::vector<T>> elements, Lengths... shape) {
    return detail::array_of(std::move(elements), {static_cast<std::uint64_t>(shape)...});
}
/// @}
/// The same with a copy of the elements.
template <element T, std::integral... Lengths>
task<array<T>> share(const std::vector<T>& elements, Lengths... shape) {
    buffer<T> copy = allocate<T>(elements.size());
    std::copy(elements.begin(), elements.end(), copy.begin());
    return python::share(std::move(copy), shape...);
}

}  // namespace covey::python
