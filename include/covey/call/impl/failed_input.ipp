#pragma once

#include <covey/call/crash.hpp>
#include <covey/call/detail/exception_table.hpp>
#include <covey/call/detail/failed_input.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/util/text.hpp>

#include <array>
#include <charconv>
#include <typeinfo>

namespace covey::detail {

COVEY_INLINE std::string quoted_input(std::string_view text) {
    constexpr std::size_t max_bytes = 200;
    return concat({"\"", util::printable(text, max_bytes), text.size() <= max_bytes ? "\"" : "\"..."});
}

COVEY_INLINE std::string printed_number(double number) {
    std::array<char, 32> text{};
    return {text.data(), std::to_chars(text.data(), text.data() + text.size(), number, std::chars_format::general, 7).ptr};
}

/// Several calls may share one exception, so it is copied.
template <std::derived_from<std::runtime_error> Error>
std::exception_ptr copy_with_suffix(Error copy, std::string_view suffix) {
    static_cast<std::runtime_error&>(copy) = std::runtime_error(concat({copy.what(), suffix}));
    return std::make_exception_ptr(std::move(copy));
}

/// The same for the exception being handled, whose type is exposed.
inline std::exception_ptr exposed_with_suffix(const remote_error& origin, std::string_view suffix) {
    std::exception_ptr copy = remote_exception(origin.type_name(), current_exception_record(), origin.peer());
    try {
        std::rethrow_exception(copy);
    } catch (received_exception& e) {
        e.extended_what = concat({e.origin.message(), suffix});
    } catch (const remote_error&) {
        return nullptr;  // it cannot be copied
    }
    return copy;
}

COVEY_INLINE std::exception_ptr with_failed_input(const std::exception_ptr& failure, std::string_view noun, std::size_t index,
                                                  std::string_view value) {
    return with_suffix(failure, concat({" (", noun, " at index ", index, value.empty() ? "" : ": ", value, ")"}));
}

COVEY_INLINE std::exception_ptr with_suffix(const std::exception_ptr& failure, std::string_view suffix) {
    try {
        std::rethrow_exception(failure);
    } catch (const received_exception& e) {
        if (std::exception_ptr copy = exposed_with_suffix(e.origin, suffix)) return copy;
    } catch (const remote_error& e) {
        return copy_with_suffix(e, suffix);
    } catch (const crash_error& e) {
        return copy_with_suffix(e, suffix);
    } catch (const error& e) {
        if (typeid(e) == typeid(error)) return copy_with_suffix(e, suffix);
    } catch (...) {
        return failure;
    }
    return failure;
}

}  // namespace covey::detail
