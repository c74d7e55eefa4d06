// The exception types that arrive at the caller as themselves.
//
// An exception is sent as a type name and a record. The record is its what(); for an exposed type, a zero byte and the serialized members
// follow, and for a covey::error its code. Code that stores or forwards failures therefore handles both kinds as two strings.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/core/config.hpp>
#include <covey/core/error.hpp>

#include <exception>
#include <string>
#include <string_view>
#include <typeinfo>

namespace covey::detail {

/// One exposed exception type. The constructor adds it to the table, so it must live as long as the program.
struct exception_entry {
    using save_function = void (*)(const std::exception& thrown, byte_buffer& members);
    using load_function = std::exception_ptr (*)(const remote_error& origin, bytes_view members);

    exception_entry(const std::type_info& exposed, save_function to_bytes, load_function from_bytes);
    exception_entry(const exception_entry&) = delete;
    exception_entry& operator=(const exception_entry&) = delete;

    const std::type_info& type;
    const std::string name;
    const save_function save;
    const load_function load;
    const exception_entry* next = nullptr;
};

/// A second base of every exposed exception that a call throws. Library code that catches remote_error must catch this too. Deriving
/// from remote_error instead would make std::exception an ambiguous base.
struct received_exception {
    remote_error origin;
    const std::type_info* exposed_type;
    std::string extended_what{};  ///< replaces the message in what(), unless it is empty

    const char* received_what() const noexcept { return (extended_what.empty() ? origin.message() : extended_what).c_str(); }
};

/// Returns the record of the exception being handled; empty if memory is exhausted.
std::string current_exception_record() noexcept;

/// Returns the record of an exception that is not exposed. `code` is empty unless it was a covey::error.
std::string error_record(std::string message, const std::error_code& code);

/// Returns the what() in a record.
inline std::string_view message_of_record(std::string_view record) noexcept { return record.substr(0, record.find('\0')); }

/// Returns the exception for the caller: the exposed type if the record decodes as one, otherwise a remote_error.
std::exception_ptr remote_exception(std::string type, std::string_view record, peer_id peer);
/// Throws the same.
[[noreturn]] void throw_remote(std::string type, std::string_view record, peer_id peer);

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/call/impl/exception_table.ipp>
#endif
