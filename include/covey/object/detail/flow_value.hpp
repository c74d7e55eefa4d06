// The arguments and results of dataflow calls, without their types.
#pragma once

#include <covey/call/detail/locality.hpp>
#include <covey/core/function.hpp>
#include <covey/object/detail/form.hpp>
#include <covey/wire/held_view.hpp>

#include <algorithm>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace covey::detail {

struct flow_value {
    enum class kind : std::uint8_t {
        encoded,  ///< `bytes` hold the value, and `objects` the handles inside it
        object,   ///< the value is that of the one object
        list      ///< `bytes` hold a count; that many values follow, and form a vector
    };
    kind is = kind::encoded;
    std::string bytes{};
    std::vector<any_object> objects{};
    std::uint64_t digest = 0;  ///< of a result that is an object, to compare it with a recomputed one; 0: it is not compared
};

inline bool has_objects(const std::vector<flow_value>& values) noexcept {
    return std::any_of(values.begin(), values.end(), [](const flow_value& each) { return each.is == flow_value::kind::object; });
}

/// Returns what `encode` writes, with the handles inside it.
flow_value make_flow_value(flow_value::kind is, function_ref<void(byte_buffer&)> encode);

template <class T>
flow_value encode_flow_value(const T& value, flow_value::kind is = flow_value::kind::encoded) {
    return make_flow_value(is, [&value](byte_buffer& out) { wire::encode(out, value); });
}

/// Throws errc::bad_argument for an empty handle.
flow_value flow_value_of(std::shared_ptr<object_state> object);

template <>
struct bytes_of_handle<flow_value> {
    static void add(const flow_value& value, locality& to) {
        for (const any_object& each : value.objects) add_to(*each.state, to);
    }
};

struct lost_input {
    std::uint64_t position = 0;
    std::string why{};
};

/// The results of a call, or the inputs for lack of which it has not run.
struct flow_reply {
    std::vector<flow_value> results{};
    std::vector<lost_input> lost{};
};

struct decoded_value;

/// Stands for a `const T&` that the function cannot change, and that other calls may therefore share.
template <class T>
struct shared_input {
    std::shared_ptr<const T> shared;
    std::optional<T> own;

    operator const T&() const noexcept { return own ? *own : *shared; }  // NOLINT(google-explicit-constructor): the function takes that
};

/// Turns values back into their types, in order.
class flow_reader {
public:
    explicit flow_reader(std::vector<flow_value> values) noexcept : m_values(std::move(values)) {}

    bool must_fetch() const noexcept { return has_objects(m_values); }
    /// Fetches the objects among the values, which then stay in memory as long as this reader. Returns those that are lost.
    /// `shared` has a bit for each parameter that is read as a shared_input; their objects are not fetched if this peer has their values.
    task<std::vector<lost_input>> fetch(std::uint64_t shared = 0);

    template <class... Ts>
    std::tuple<Ts...> read_all(std::type_identity<std::tuple<Ts...>>) {
        return std::tuple<Ts...>{read(std::type_identity<Ts>())...};
    }

    template <class T>
    T read(std::type_identity<T>) {
        const std::size_t at = m_next++;
        const flow_value& value = m_values.at(at);
        if (value.is == flow_value::kind::object) return copy_of_object<T>(at);
        if constexpr (wire::detail::is_a<T, std::vector>) {
            if (value.is == flow_value::kind::list) return read_list<T>(wire::decode<std::uint64_t>(as_bytes_view(value.bytes)));
        }
        const reading_handles inner(value.objects.empty() ? nullptr : std::make_shared<std::vector<any_object>>(value.objects));
        return wire::decode<T>(as_bytes_view(value.bytes));
    }

    template <class View>
    wire::held_view<View> read(std::type_identity<wire::held_view<View>>) {
        using owner = wire::owned_t<View>;
        if constexpr (object_form<owner>::is_range) {
            if (m_values.at(m_next).is == flow_value::kind::object) return object_form<owner>::see(m_contents.at(m_next++));
        }
        return read(std::type_identity<owner>());
    }

    template <class T>
    shared_input<T> read(std::type_identity<shared_input<T>>) {
        if (m_next >= m_decoded.size() || m_decoded[m_next] == nullptr) return {nullptr, read(std::type_identity<T>())};
        const std::size_t at = m_next++;
        // NOLINTNEXTLINE(modernize-make-shared): that would copy a value which cannot be moved
        const auto decode = [&] { return std::shared_ptr<const void>(new T(copy_of_object<T>(at))); };
        return {std::static_pointer_cast<const T>(decode_once(at, decode)), std::nullopt};
    }

private:
    std::shared_ptr<const void> decode_once(std::size_t at, function_ref<std::shared_ptr<const void>()> decode) const;
    /// Returns the position after a value, and after its elements if it is a list.
    std::size_t end_of(std::size_t at) const;

    template <class Vector>
    Vector read_list(std::uint64_t count) {
        Vector all;
        all.reserve(static_cast<std::size_t>(std::min<std::uint64_t>(count, m_values.size())));
        for (; count != 0; --count) all.push_back(read(std::type_identity<typename Vector::value_type>()));
        return all;
    }

    template <class T>
    T copy_of_object(std::size_t at) const {
        const std::shared_ptr<const content>& stored = m_contents.at(at);
        if constexpr (object_form<T>::is_range) {
            const auto elements = object_form<T>::see(stored);
            return T(elements.begin(), elements.end());
        } else if constexpr (object_form<T>::is_encoded) {
            const reading_handles inner(stored);
            return wire::decode<T>(see(*stored));
        } else {
            return *object_form<T>::see(*m_values[at].objects.front().state, stored);
        }
    }

    task<std::vector<lost_input>> fetch_some(std::vector<std::size_t> positions);

    std::vector<flow_value> m_values;
    std::vector<std::shared_ptr<const content>> m_contents;
    std::vector<std::shared_ptr<decoded_value>> m_decoded;
    std::size_t m_next = 0;
};

/// A result of at most this size returns to the caller, which saves each reader a round trip.
inline constexpr std::size_t inline_result_max = 1024;

/// Never returns 0.
std::uint64_t digest_of(bytes_view bytes) noexcept;

template <class T>
consteval bool is_unpadded() {
    if constexpr (wire::bulk<T> || std::has_unique_object_representations_v<T>) {
        return true;
    } else if constexpr (wire::plain_aggregate<T> && !wire::detail::mentions_cereal<T>) {
        return []<class... Members>(wire::type_list<Members...>) {
            return (std::size_t{0} + ... + sizeof(Members)) == sizeof(T) && (is_unpadded<std::remove_all_extents_t<Members>>() && ...);
        }(wire::member_types<T>{});
    } else {
        return false;
    }
}

/// Returns the digest of a value that is stored as it is. Padding may differ between equal values, so it is left out.
template <class T>
std::uint64_t digest_of_plain(const T& value) {
    if constexpr (is_unpadded<std::conditional_t<object_form<T>::is_range, typename object_form<T>::element, T>>()) {
        return digest_of(object_form<T>::bytes(value));
    } else {
        byte_buffer encoded;
        wire::output_archive archive(encoded);
        archive(value);
        return digest_of(encoded);
    }
}

/// Turns a large encoded value into an object of this peer.
task<flow_value> store_if_large(encoded_value value);
task<flow_value> store_bytes(bytes_view bytes, inner_objects inner = {}, std::uint64_t digest = 0);
task<flow_value> keep_inline(flow_value value);

/// A type whose encoding ends with its elements as they lie in memory, such as a dense matrix.
template <class T>
concept has_flat_body =
    object_form<T>::is_encoded && requires(byte_buffer& head, const T& value) { wire::layout<T>::save_head(head, value); };

/// Stores the head and the body as one object, and offers `value`, which owns the body, to the calls that read it here.
task<flow_value> store_flat(byte_buffer head, bytes_view body, std::shared_ptr<const void> value);

/// Stores a result with one copy, where encoding and decoding take three.
template <has_flat_body T>
task<flow_value> store_moved_result(T result) {
    const auto kept = std::make_shared<const T>(std::move(result));
    byte_buffer head;
    const bytes_view body = wire::layout<T>::save_head(head, *kept);
    return store_flat(std::move(head), body, kept);
}

/// `result` must outlive the task.
template <class T>
task<flow_value> store_result(const T& result) {
    if constexpr (object_form<T>::is_encoded) {
        return store_if_large(object_form<T>::encode(result));
    } else {
        const bytes_view bytes = object_form<T>::bytes(result);
        return bytes.size() > inline_result_max ? store_bytes(bytes, {}, digest_of_plain(result)) : keep_inline(encode_flow_value(result));
    }
}

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/object/impl/flow_value.ipp>
#endif
