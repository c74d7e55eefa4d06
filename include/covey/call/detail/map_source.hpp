// A running map as the compiled code that drives it sees it.
#pragma once

#include <covey/call/detail/byte_window.hpp>
#include <covey/call/detail/call_target.hpp>
#include <covey/call/detail/function_run.hpp>
#include <covey/core/detail/owning_ptr.hpp>

#include <exception>
#include <optional>
#include <string>
#include <string_view>
#include <typeinfo>

namespace covey {
struct map_options;
}

namespace covey::detail {

class result_order;

/// Lets a peer make calls that another peer has encoded, for the functions of one type. Registers itself during static initialization.
struct call_decoder {
    using function = owning_ptr<function_run> (*)(const function_entry& entry, bytes_view call);

    call_decoder(const char* type_name, function how) noexcept;
    /// Returns null unless exactly one decoder has this key.
    static const call_decoder* find(std::uint64_t key) noexcept;

    const std::uint64_t key;
    const function decode;
    const call_decoder* next = nullptr;
};

/// `Kept` is a function pointer or a closure.
template <class Signature, class Kept>
struct call_decoder_of {
    static Kept function_of(const function_entry& entry, [[maybe_unused]] bytes_view& call) {
        if constexpr (std::is_pointer_v<Kept>) {
            return reinterpret_cast<Kept>(entry.address);
        } else {
            return Kept::decode(entry, call);
        }
    }
    static owning_ptr<function_run> decode(const function_entry& entry, bytes_view call) {
        const Kept f = function_of(entry, call);
        auto values = wire::make_placeholder<typename Signature::values>();
        wire::decode_into(call, std::get<0>(values));
        owning_ptr<function_run> run(new run_of<Signature, Kept>(f, values, false, false));
        run->own_arguments();
        return run;
    }
    static const char* type_name() noexcept { return typeid(call_decoder_of).name(); }

    static inline const call_decoder instance{type_name(), &decode};
};

/// The longest string that a range carries as an input.
inline constexpr std::size_t max_range_string = 1024;

/// A value of bounded size that owns nothing, so that its bytes may pass through other peers.
template <class T>
concept small_value = std::is_void_v<T> || (std::is_trivially_destructible_v<T> && sizeof(T) <= 256 && !wire::may_be_large<T>);

/// A function whose calls may be handed out in ranges. One that takes a `context` would see another caller.
template <class Signature, class Input>
concept range_function =
    Signature::template accepts<Input&&> && !Signature::takes_context && small_value<typename Signature::result> &&
    (small_value<std::tuple_element_t<0, typename Signature::values>> ||
     (std::is_same_v<Input, std::string> && (std::is_same_v<typename Signature::values, std::tuple<std::string>> ||
                                             std::is_same_v<typename Signature::values, std::tuple<wire::kept_t<std::string_view>>>)));

/// How one input ended, without the type of its result.
struct any_outcome : recycled_frame {
    any_outcome(std::size_t place, byte_window* window) noexcept : index(place), bytes(window) {}
    any_outcome(const any_outcome&) = delete;
    any_outcome& operator=(const any_outcome&) = delete;
    virtual ~any_outcome() = default;

    std::size_t index;
    byte_window::claim bytes;    ///< released after the result
    std::exception_ptr failure;  ///< null: there is a result
};
using outcome_ptr = owning_ptr<any_outcome>;

/// The typed side of one map. Thread-safe.
class map_source {
public:
    /// See map_calls.
    virtual task<void> call_next(outcome_ptr* one) = 0;
    /// Hands an outcome of this source to the map's caller.
    virtual void deliver(any_outcome& one) = 0;
    /// Returns how many inputs have not been taken; 0 if that is unknown.
    virtual std::uint64_t unsent() = 0;
    /// Returns null unless the results are used in the order of the inputs.
    virtual result_order* order() noexcept = 0;

    /// What ranges need of the function. Both are null if its calls cannot be handed out in ranges.
    struct range_support {
        const function_entry* function = nullptr;
        const call_decoder* decoder = nullptr;
    };
    virtual range_support ranges() = 0;
    /// Takes an input, sets `index` and appends the encoded call, which may throw. Returns false if no input is left.
    virtual bool encode_next(std::size_t& index, byte_buffer& out) = 0;
    /// Returns the outcome of an input of a range, whose `bytes` are its encoded result, or after a failure its encoded call, if any.
    virtual outcome_ptr decode(std::size_t index, bytes_view bytes, std::exception_ptr failure) = 0;

protected:
    ~map_source() = default;
};

/// What a map does with each result.
enum class map_sink : std::uint8_t { stores, drops, runs_user_code };

/// What the types and the range of a map decide.
struct map_shape {
    std::uint64_t size;      ///< of the range; UINT64_MAX: unknown
    bool has_plain_inputs;   ///< see plain_inputs
    bool has_small_results;  ///< many may wait in a buffer
    bool keeps_errors;       ///< what a call throws is its result
    map_sink sink;
};

/// Runs all inputs. The arguments must outlive the task.
task<void> run_map(map_source* source, const map_options* options, map_shape shape);

}  // namespace covey::detail
