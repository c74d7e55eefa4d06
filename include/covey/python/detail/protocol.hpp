// The one remote function that programs of both languages have, and the ways to reach it.
#pragma once

#include <covey/call/context.hpp>
#include <covey/call/options.hpp>
#include <covey/python/detail/value.hpp>
#include <covey/task/task.hpp>

namespace covey::python::detail {

/// The label of every Python peer, whose value is its version.
inline constexpr std::string_view python_label = "python";

/// Values are part of the wire format.
enum class action : std::uint8_t {
    call_export,  ///< of a C++ program; the others are for Python
    call_function,
    create,
    call_method,
    drop,
};

struct request {
    action what = action::call_function;
    std::string name{};
    std::uint64_t instance = 0;
    message arguments{};                  ///< a sequence
    std::vector<std::string> keywords{};  ///< the names of the last arguments
};

/// Values are part of the wire format.
enum class status : std::uint8_t {
    returned,
    raised,
    refused,       ///< this peer cannot run it, and has not
    input_lost,    ///< an array could not be fetched, and nothing has run
    process_lost,  ///< the companion ended during the call
};

struct reply {
    status is = status::returned;
    message result{};
    std::string type{};       ///< of the exception
    std::string text{};       ///< of the exception, or the reason for another status
    std::string traceback{};  ///< ends with the type and the text
    std::string version{};    ///< of the interpreter and the module that ran
    peer_id by{};
};

/// A program that runs as a companion. No words stand for Python.
using program = std::vector<std::string>;

/// Runs a request in this process. Builds match it by name.
task<reply> serve(context& about, request what);
/// Makes `serve` pass the requests for Python on. Call it before there is a peer.
void set_interpreter(task<reply> (*run)(context& about, request what));

/// Runs a request in a companion of a peer that fits the options and can run it. The reply is `returned`, with its arrays fetched, or
/// `raised`. Throws errc::unknown_function if all peers refuse, errc::peer_lost if companions keep ending, and as `remote`.
task<reply> call_in_companion(const call_options& options, program which, request what);
/// The same on a member of the mesh that is no Python peer.
task<reply> call_in_member(const call_options& options, request what);

/// Throws python::exception unless it is `returned`.
void check(const reply& answer);

}  // namespace covey::python::detail
