// The messages and plans of an actor mesh, which do not depend on the actors' type.
#pragma once

#include <covey/actor/actor_options.hpp>
#include <covey/actor/detail/actor_state.hpp>
#include <covey/call/options.hpp>
#include <covey/object/detail/object_id.hpp>
#include <covey/task/detail/outcome.hpp>
#include <covey/wire/archive.hpp>

#include <cstddef>
#include <cstdint>
#include <exception>
#include <memory>
#include <span>
#include <string>
#include <typeinfo>
#include <variant>
#include <vector>

namespace covey::detail {

// ---- messages

/// Why a member has no value.
struct member_failure {
    std::uint16_t code = 0;  ///< of a covey::error; 0: the method has thrown
    std::string type;        ///< what it has thrown
    std::string text;
    peer_id peer;
};
template <class R>
using member_answer = std::variant<member_failure, value_or_monostate<R>>;

/// The members that live at one peer, by their numbers there.
struct mesh_stop {
    peer_id peer;
    std::vector<std::uint64_t> actors;
};
/// What a peer is asked to do: to call those that it has, and to pass the call on.
struct mesh_route {
    std::vector<std::uint64_t> here;
    std::vector<mesh_stop> beyond;
    std::vector<turn_mark> before;  ///< see actor_turn
    covey::priority priority = covey::priority::normal;
};

/// What one peer is to make of a mesh.
struct mesh_share {
    peer_id peer;
    std::uint32_t mailbox = 0;
    std::uint32_t of = 0;               ///< so many has the mesh
    std::vector<std::uint32_t> places;  ///< of these in it
};

// ---- errors and plans

/// In a handler: of what is handled, at this peer.
member_failure caught_member_failure(peer_id self);
/// Of a handle that refers to nothing, or an actor that is not there any more.
member_failure no_such_member();
/// Of those that a peer should have called, for which `why` is known: they may have run, too.
member_failure lost_behind(const member_failure& why, peer_id lost);
bool has_surely_not_run(const member_failure& why) noexcept;
std::exception_ptr exception_of(const member_failure& why);

/// What holds for all calls that one call of a mesh consists of.
struct mesh_terms {
    call_options options;
    std::vector<turn_mark> before;
};
/// Of a caller; what else the options say is for calls of one peer.
mesh_terms mesh_terms_of(const call_options& options, const task_context& caller);
/// Of a peer that was called. Its calls have a little less time than it has, so that it can still say who was in time.
mesh_terms mesh_terms_of(const mesh_route& route, const task_context& served);

/// Where the members are. Those without an id are called by their handles.
struct mesh_plan {
    std::vector<std::size_t> order;  ///< the places of the members: first those without an id, then as they come in `stops`
    std::size_t by_handle = 0;       ///< how many those are
    std::vector<mesh_stop> stops;
};
mesh_plan plan_mesh_call(const std::vector<object_id>& members);

/// So many peers each peer calls itself.
inline constexpr std::size_t mesh_branches_max = 8;
/// Peers that are reached over the first of them, and where the answers of their members go.
struct mesh_branch {
    std::span<const mesh_stop> stops;
    std::size_t first = 0;
    std::size_t actors = 0;
};
std::vector<mesh_branch> mesh_branches_of(std::span<const mesh_stop> stops);
std::size_t actors_at(std::span<const mesh_stop> stops) noexcept;
mesh_route route_over_first(std::span<const mesh_stop> stops, const mesh_terms& terms);

/// Null for those that are not there, or of another type.
std::vector<std::shared_ptr<actor_state>> find_members_here(call_service& calls, const std::vector<std::uint64_t>& numbers,
                                                            const std::type_info& type);

/// Throws errc::bad_argument for options that cannot be meant for many.
std::vector<mesh_share> spread_mesh(call_service& calls, const actor_options& options, std::uint64_t n);
/// In a handler: throws the same again, with the place of the one that could not be made.
[[noreturn]] void rethrow_for_member_made(std::uint32_t place, std::uint32_t of);

// See wire::detail::has_compiled_members.
void save_members(wire::detail::native_output& out, const member_failure& value);
void load_members(wire::detail::native_input& in, member_failure& value);
void save_members(wire::detail::native_output& out, const mesh_route& value);
void load_members(wire::detail::native_input& in, mesh_route& value);
void save_members(wire::detail::native_output& out, const mesh_share& value);
void load_members(wire::detail::native_input& in, mesh_share& value);

}  // namespace covey::detail

template <>
inline constexpr bool covey::wire::detail::has_compiled_members<covey::detail::member_failure> = true;
template <>
inline constexpr bool covey::wire::detail::has_compiled_members<covey::detail::mesh_route> = true;
template <>
inline constexpr bool covey::wire::detail::has_compiled_members<covey::detail::mesh_share> = true;
