// A call of an actor as it travels.
#pragma once

#include <covey/actor/detail/actor_state.hpp>
#include <covey/actor/detail/delivery.hpp>
#include <covey/actor/detail/named_method.hpp>
#include <covey/call/detail/order_gate.hpp>
#include <covey/core/detail/owning_ptr.hpp>
#include <covey/task/task.hpp>
#include <covey/wire/archive.hpp>
#include <covey/wire/layout.hpp>
#include <covey/wire/standard.hpp>

#include <cstdint>
#include <memory>
#include <string>
#include <tuple>
#include <typeinfo>
#include <vector>

namespace covey::detail {

class refusal;

/// What most calls do not say.
struct call_extra {
    std::vector<turn_mark> before;  ///< the turns that it was made in
    std::string name;               ///< of the actor; empty: it has a number
    delivery_number number;         ///< which one of its sender it is, for an actor with a name
};

/// The actor that has this number at its peer.
struct numbered_actor {
    std::uint64_t number;
    const actor_turn* caller;  ///< the turn that waits for it; null: none does
};

/// Takes its place in the line where it is read: messages of a link are read in the order in which they were sent, but served in any. One of an actor with
/// a name has a number instead, for its order holds longer than a link.
class actor_call {
public:
    actor_call() noexcept;
    /// To be sent to the peer of that actor.
    actor_call(const numbered_actor& to);
    /// To be sent to the peer that holds the name. `id`: see actor_identity.
    actor_call(const std::string& name, std::uint64_t id, delivery_number number, std::vector<turn_mark> before);
    actor_call(actor_call&& other) noexcept;
    actor_call& operator=(actor_call&& other) noexcept;
    ~actor_call();

    /// For the sender: gives the call a place among its caller's calls of `target`. The ticket lives as long as the call.
    order_ticket* order_by(const void* target);
    /// The same with a gate that outlives the call.
    void use_gate(order_gate& gate) noexcept { m_gate = &gate; }
    /// Null: the call is sent at once.
    order_gate* gate() const noexcept { return m_gate; }

    /// For who serves it: where it was read nobody else uses it.
    actor_call& mine() const noexcept { return const_cast<actor_call&>(*this); }

    /// For who serves it; see method_title.
    void set_method(const char* method) noexcept { m_method = method; }

    /// Then only `deliver` is to be used.
    bool is_named() const noexcept { return m_number == 0; }
    const std::string& name() const noexcept { return m_extra->name; }
    /// See named_actor. Throws what the method has thrown, and gives its result as bytes if it did not run this time. See method_kind.
    task<method_outcome> deliver(peer_id caller, const std::type_info& type, method_kind kind, named_method method);
    /// Nothing happens in its place.
    task<void> skip(peer_id caller);

    bool has_to_wait() const noexcept { return m_place != nullptr; }
    /// Throws as actor_state::wait.
    task<void> wait();
    /// False: it runs within a turn that waits for it.
    bool has_own_turn() const noexcept { return m_has_own_turn; }
    /// It is its turn, which is the caller's to end from now on. Throws errc::actor_lost, errc::link_lost for a call that others have overtaken, and errc::bad_message for
    /// an actor of another type.
    actor_state& begin(const std::type_info& type);
    /// What it was called in. Valid as long as this call.
    actor_turn before() const noexcept {
        return {.outer = nullptr, .actor = nullptr, .number = 0, .before = m_extra != nullptr ? &m_extra->before : nullptr};
    }

private:
    friend struct wire::layout<actor_call>;
    /// By who sends it.
    static std::uint32_t links_lost();
    /// What is wrong with it is said when it is its turn, for the arguments behind it are to be read as well.
    void arrive(std::uint32_t links_lost);
    task<method_outcome> deliver_here(peer_id caller, const std::type_info* type, method_kind kind, const named_method& method);

    std::uint64_t m_number = 0;  // 0: the actor has a name
    std::uint64_t m_id = 0;      // of the handle, if it has a name
    owning_ptr<call_extra> m_extra;
    std::shared_ptr<actor_state> m_actor;
    std::shared_ptr<actor_place> m_place;
    owning_ptr<const refusal> m_refusal;
    owning_ptr<order_gate> m_own_gate;
    order_gate* m_gate = nullptr;
    const char* m_method = nullptr;
    bool m_has_begun = false;  // from then on the turn is not this one's to end
    bool m_has_own_turn = true;
};

template <class... Rest>
inline constexpr bool has_order_gate<std::tuple<actor_call, Rest...>> = true;

// See wire::detail::has_compiled_members.
void save_members(wire::detail::native_output& out, const call_extra& value);
void load_members(wire::detail::native_input& in, call_extra& value);

}  // namespace covey::detail

template <>
inline constexpr bool covey::wire::detail::has_compiled_members<covey::detail::call_extra> = true;

template <>
struct covey::wire::layout<covey::detail::actor_call> {
    using parts = type_list<std::uint64_t, std::uint64_t, covey::detail::call_extra>;
    template <class Out>
    static void save(Out& out, const covey::detail::actor_call& c) {
        const std::uint64_t links_lost = covey::detail::actor_call::links_lost();
        out(c.m_number, 2 * links_lost + (c.m_extra != nullptr ? 1 : 0));
        if (c.m_extra != nullptr) out(*c.m_extra);
        if (c.is_named()) out(c.m_id);  // not in `parts`: other builds call only unnamed actors, and must keep doing so
    }
    template <class In>
    static void load(In& in, covey::detail::actor_call& c) {
        std::uint64_t rest = 0;
        in(c.m_number, rest);
        if (rest % 2 != 0) {
            c.m_extra.reset(new covey::detail::call_extra());
            in(*c.m_extra);
        }
        if (c.is_named()) in(c.m_id);
        c.arrive(static_cast<std::uint32_t>(rest / 2));
    }
};

// What is behind this comes with method.hpp and named_call.hpp.
