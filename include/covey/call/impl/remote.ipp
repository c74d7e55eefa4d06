#pragma once

#include <covey/call/build.hpp>
#include <covey/call/impl/lost_work.ipp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/concat.hpp>

namespace covey::detail {

COVEY_INLINE void throw_build_mismatch(const function_entry& entry, const net::link& link) {
    throw error(errc::build_mismatch,
                detail::concat({"a lambda (", entry.readable_name(), ") runs only on peers of the same build; this is build ", build_id(),
                                ", ", link.description(), " is build ", link.remote().build_id,
                                ". Start the same program there, or call an exposed function"}),
                link.peer());
}

COVEY_INLINE void throw_captured_address(const function_entry& entry) {
    constexpr const char* cause =
        ") cannot be sent to another peer, because it captures an address of this process (a pointer, `this`, a view or an iterator), "
        "which is "
        "invalid there: pass the data as an argument";
    throw error(errc::bad_argument, detail::concat({"a lambda (", entry.readable_name(), cause}));
}

COVEY_INLINE void throw_not_exposed(const char* mangled_type) {
    const char* const name = mangled_type[0] == 'M' ? "&its_class::its_name" : "its_name";  // M: a pointer to a member
    throw error(errc::unknown_function,
                detail::concat({"a function of type ", demangle(mangled_type), " is not exposed; write `template struct covey::expose<",
                                name, ">;` next to it at namespace scope, or call it as remote(covey::fn<", name,
                                ">, ...). If that line is in a static library, link the library with -Wl,--whole-archive; if it is in a "
                                "plugin, link the program with -rdynamic and load the plugin before the first peer starts"}));
}

COVEY_INLINE void throw_stream_timed_out(const function_entry& entry, peer_id self) {
    throw error(errc::timed_out, detail::concat({"the stream of ", entry.readable_name(), " on this peer did not end within the deadline"}),
                self);
}

}  // namespace covey::detail
