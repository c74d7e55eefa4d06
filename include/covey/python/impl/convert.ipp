#include <covey/python/detail/convert.hpp>

#include <algorithm>
#include <array>

namespace covey::python::detail {

namespace {

/// Returns nothing if it overflows.
std::optional<std::uint64_t> bytes_in(std::span<const std::uint64_t> shape, std::uint64_t element_size) {
    if (std::ranges::find(shape, 0) != shape.end()) return 0;
    for (const std::uint64_t each : shape) {
        if (__builtin_mul_overflow(element_size, each, &element_size)) return std::nullopt;
    }
    return element_size;
}

std::string describe(const value& what, const std::vector<tensor>& arrays) {
    if (const auto* const number = std::get_if<std::int64_t>(&what.data)) return "the int " + std::to_string(*number);
    if (const auto* const number = std::get_if<std::uint64_t>(&what.data)) return "the int " + std::to_string(*number);
    if (const auto* const list = std::get_if<sequence>(&what.data))
        return (list->is_tuple ? "a tuple of length " : "a list of length ") + std::to_string(list->items.size());
    if (const auto* const at = std::get_if<array_index>(&what.data); at != nullptr && at->index < arrays.size())
        return "a " + std::to_string(arrays[at->index].shape.size()) + "-dimensional array of " + arrays[at->index].type;
    constexpr std::array names{"None", "a bool", "", "", "a float", "a str", "bytes", "", "a dict", "an array that was not sent"};
    return names.at(what.data.index());
}

}  // namespace

std::span<const std::uint8_t> tensor::bytes(std::size_t element_size) const {
    const std::span<const std::uint8_t> all =
        view != nullptr ? **view : std::span<const std::uint8_t>(reinterpret_cast<const std::uint8_t*>(copied.data()), copied.size());
    const std::optional<std::uint64_t> size = bytes_in(shape, element_size);
    if (!size || offset > all.size() || *size > all.size() - offset || offset % element_size != 0)
        throw error(errc::bad_message, "an array's shape does not fit its memory");
    return all.subspan(offset, *size);
}

task<std::shared_ptr<const tensor>> tensor_of(byte_object data, std::string type, std::size_t element_size,
                                              std::vector<std::uint64_t> shape) {
    if (shape.empty()) shape.push_back(data.size_bytes() / element_size);
    if (bytes_in(shape, element_size) != data.size_bytes()) {
        throw error(errc::bad_argument, "python::share: the product of the lengths must be the number of elements, which is " +
                                            std::to_string(data.size_bytes() / element_size));
    }
    auto made = std::make_shared<tensor>();
    made->view = std::make_shared<const byte_view>(co_await data.get());
    made->type = std::move(type);
    made->shape = std::move(shape);
    made->shared = std::move(data);
    co_return made;
}

std::uint64_t reader::integer(std::int64_t min, std::uint64_t max) const {
    const auto* const small = std::get_if<std::int64_t>(&m_value.data);
    const auto* const large = std::get_if<std::uint64_t>(&m_value.data);
    if (small != nullptr && *small >= min && std::cmp_less_equal(*small, max)) return static_cast<std::uint64_t>(*small);
    if (large != nullptr && *large <= max) return *large;
    mismatch(small != nullptr || large != nullptr ? "an int from " + std::to_string(min) + " to " + std::to_string(max) : "an int");
}

double reader::real(double max) const {
    if (const auto* const number = std::get_if<std::int64_t>(&m_value.data)) return static_cast<double>(*number);
    if (const auto* const number = std::get_if<std::uint64_t>(&m_value.data)) return static_cast<double>(*number);
    const double number = expect<double>("a float");
    if (std::isfinite(number) && std::abs(number) > max) fail("the number is too large for a 32-bit float");
    return number;
}

const std::vector<value>& reader::items_of(std::size_t count) const {
    const auto* const list = std::get_if<sequence>(&m_value.data);
    if (list == nullptr || list->items.size() != count) mismatch("a list or tuple of length " + std::to_string(count));
    return list->items;
}

const std::vector<value>& reader::pairs() const {
    const std::vector<value>& items = expect<dictionary>("a dict").items;
    if (items.size() % 2 != 0) fail("a key has no value");
    return items;
}

const value* reader::find_field(std::string_view name) const {
    const std::vector<value>& items = pairs();
    for (std::size_t i = 0; i < items.size(); i += 2) {
        const auto* const key = std::get_if<std::string>(&items[i].data);
        if (key != nullptr && *key == name) return &items[i + 1];
    }
    return nullptr;
}

void reader::refuse_other_fields(const std::vector<std::string>& names) const {
    const std::vector<value>& items = pairs();
    for (std::size_t i = 0; i < items.size(); i += 2) {
        const std::string& key = child(items[i], i / 2).expect<std::string>("the name of a field");
        if (std::ranges::find(names, key) != names.end()) continue;
        std::string known;
        for (const std::string& each : names) known += (known.empty() ? "" : ", ") + each;
        reader(*this, items[i + 1], key, i / 2).fail("the struct has no such field, only: " + known);
    }
}

const tensor& reader::array_of(const std::string& type) const {
    const auto* const at = std::get_if<array_index>(&m_value.data);
    if (at == nullptr || at->index >= m_arrays.size() || m_arrays[at->index].type != type) mismatch("an array of " + type);
    return m_arrays[at->index];
}

std::string reader::path() const {
    if (m_parent == nullptr) return std::string(m_name);
    const std::string step = m_name.empty() ? "[" + std::to_string(m_index) + "]" : "." + std::string(m_name);
    return m_parent->path() + (m_parent->m_parent == nullptr ? ", at " : "") + step;
}

void reader::mismatch(std::string_view wanted) const { fail("expected " + std::string(wanted) + ", got " + describe(m_value, m_arrays)); }

void reader::fail(const std::string& why) const { throw error(errc::bad_argument, path() + ": " + why); }

}  // namespace covey::python::detail
