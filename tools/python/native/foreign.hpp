// Calls between Python and C++ as payloads, which reach interpreters as pickles do.
#pragma once

#include <python/native/call.hpp>

namespace pycovey {

/// A request or reply of covey/python/detail/protocol.hpp. The objects of its arrays are the handles of its payload, in order.
struct flat_message {
    struct array {
        std::string type;
        std::vector<std::uint64_t> shape;
        std::string copied;
        std::uint64_t offset = 0;
        bool is_shared = false;
    };

    std::uint8_t kind = 0;  ///< the action or status
    std::uint64_t instance = 0;
    /// Of a request, its name and keywords. Of a reply, its type, text, traceback and version.
    std::vector<std::string> texts;
    foreign::value root;
    std::vector<array> arrays;
};

std::string encode(const flat_message& from);
/// Throws errc::bad_message.
flat_message decode(std::string_view bytes);

/// Calls a function that a C++ program exports. Without a program, it calls a C++ member of the mesh.
covey::task<result> send_to_cpp(covey::call_options options, foreign::program which, order what);
/// Serves a request of a C++ program.
covey::task<foreign::reply> run_for_cpp(covey::context& about, foreign::request what);

}  // namespace pycovey
