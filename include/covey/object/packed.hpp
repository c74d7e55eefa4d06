// packed: a serialized value whose type only its writer and its reader know.
#pragma once

#include <covey/object/object.hpp>
#include <covey/wire/codec.hpp>

#include <string>
#include <vector>

namespace covey {

/// Lets code that is no template store and send a value. Unlike plain bytes, it keeps the objects and actors in the value alive.
class packed {
public:
    /// Serializes a value.
    template <wire::serializable T>
    static packed from(const T& value) {
        const detail::writing_handles handles;
        byte_buffer bytes;
        wire::encode(bytes, value);
        packed all;
        all.m_bytes = as_text(bytes.view());
        for (const auto& each : handles.written()) all.m_handles.push_back({each});
        return all;
    }

    /// Returns a copy of the value, which must have been a T. Call it on a peer if it contains handles. Throws errc::bad_message.
    template <wire::serializable T>
    T unpack() const {
        const detail::reading_handles handles(nullptr);
        return wire::decode<T>(as_bytes_view(m_bytes));
    }

    /// Makes it serializable.
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_bytes, m_handles);
    }

private:
    std::string m_bytes;
    std::vector<detail::any_object> m_handles;
};

}  // namespace covey
