// Serialization of Protocol Buffers messages. Optional: covey.hpp does not include it.
#pragma once

#include <covey/core/error.hpp>
#include <covey/wire/layout.hpp>

#include <google/protobuf/message_lite.h>

#include <climits>
#include <string>
#include <type_traits>

namespace covey::wire {

/// @cond
// The size, then protobuf's encoding. Required fields may be unset, as in a call that stays on its peer.
template <class Message>
    requires std::is_convertible_v<Message*, google::protobuf::MessageLite*>
struct layout<Message> {
    using parts = type_list<>;

    template <class Out>
    static void save(Out& out, const Message& message) {
        std::string bytes;
        if (!message.SerializePartialToString(&bytes)) throw error(errc::bad_argument, "a protobuf message exceeds 2 GiB: split it");
        out.size(bytes.size());
        out.raw(bytes.data(), bytes.size());
    }

    template <class In>
    static void load(In& in, Message& message) {
        const bytes_view bytes = in.raw(in.count());
        if (bytes.size() > INT_MAX || !message.ParsePartialFromArray(bytes.data(), static_cast<int>(bytes.size())))
            throw error(errc::bad_message, "protobuf cannot parse the message");
    }
};
/// @endcond

}  // namespace covey::wire
