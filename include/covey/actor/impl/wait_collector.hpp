// Reads one peer's part of the wait-for graph from what its coroutines wait for at the moment.
#pragma once

#include <covey/actor/detail/actor_state.hpp>
#include <covey/actor/detail/actors.hpp>
#include <covey/actor/detail/wait_graph.hpp>
#include <covey/actor/impl/end_waits.hpp>
#include <covey/call/detail/channel.hpp>
#include <covey/call/detail/served.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/hash.hpp>
#include <covey/core/simulated_system.hpp>
#include <covey/mesh/view.hpp>
#include <covey/task/detail/awaited_source.hpp>
#include <covey/task/detail/race.hpp>
#include <covey/task/impl/race_entry.hpp>
#include <covey/wire/demangle.hpp>

#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

namespace covey::detail {

const std::string& name_of(const named_handle& to) noexcept;
peer_id holder_of(const named_handle& to);

/// Nothing records edges in advance. The owner of a wait is found by climbing its chain of stop sources to a turn or a served call.
/// `task_context::turn` is only compared, because the task of a scope may outlive the turn that started it.
class wait_collector {
public:
    explicit wait_collector(call_service& calls) : m_calls(calls), m_self(calls.self()), m_members(calls.members()) {
        actors& home = *actors_of(calls);
        home.for_each_turn([this](const actor_state& actor, const listed_turn& turn) { note_turn(actor, turn); });
        home.for_each_turn([this](const actor_state&, const listed_turn& turn) { add_caller_of(turn); });
        home.waits().for_each([this](const listed_wait& wait) { add_wait(wait); });
        for (const std::shared_ptr<call_channel>& channel : calls.channels()) add_calls(*channel);
    }

    std::vector<wait_edge> take_edges() { return std::move(m_edges); }
    /// Appends the waits for actors and those of their methods, including the ones that are no edges. Of the rows that are there, it removes
    /// the watches of actors, which pools and supervisors keep permanently.
    void append_rows(std::vector<waiting_calls>& to) const {
        std::erase_if(to, [](const waiting_calls& row) { return public_name_of(row.function) == terminated_method; });
        for (waiting_calls& row : to) {
            if (public_name_of(row.function) == stop_method) row.function = stop_method;
        }
        for (const auto& each : m_rows) to.push_back(each.second);
    }

    static wait_node turn_node(const actor_state& actor, std::uint64_t number) noexcept {
        return {actor.home().self(), wait_node::kind::turn, simulated_system::identity_of(&actor), number};
    }
    static wait_node pool_node(peer_id at, const awaited_pool& pool) noexcept {
        return {at, wait_node::kind::pool, simulated_system::identity_of(&pool), 0};
    }

private:
    static constexpr std::size_t max_edges = 32768, max_rows = 256, max_depth = 64;

    struct turn_record {
        wait_node node;
        stop_token stop;
        time_point deadline;
        std::string method;
        std::string actor;
    };
    /// What cannot end before a wait.
    struct owner {
        std::optional<wait_node> node;  // none: nothing, or something else can end the wait
        std::uint64_t needed = 1;
        const turn_record* turn = nullptr;  // that the wait is part of, even without `node`
        peer_id caller{};                   // of the served call that it is part of otherwise
    };

    std::string member_name(peer_id id) const {
        const member* const found = m_members->find(id);
        return found != nullptr ? found->name() : to_string(id);
    }
    static std::string title_of(const actor_state& actor) {
        const std::string name = actor.registered_name();
        const bool is_made_up = name.empty() || name.starts_with('~');
        return is_made_up ? "the actor " + demangle(actor.type().name()) : title_of(name);
    }
    /// A virtual actor is shown by its key.
    static std::string title_of(std::string_view name) {
        return concat({"the actor \"", name.starts_with('@') ? name.substr(name.find('/') + 1) : name, "\""});
    }
    /// Returns the method of `actor` that one of the library's remote functions serves, or null.
    static const char* public_name_of(std::string_view function) noexcept {
        function = function.substr(0, function.find('('));
        if (function == "covey::detail::serve_stop" || function == "covey::detail::end_held") return stop_method;
        if (function == "covey::detail::serve_terminated" || function == "covey::detail::serve_news") return terminated_method;
        return nullptr;
    }
    /// As method_title gives it for a method.
    const std::string& title_of(const function_entry& function) {
        const auto [at, is_new] = m_functions.try_emplace(&function);
        if (!is_new) return at->second;
        at->second = function.readable_name();
        const std::size_t parameters = at->second.find('(', 1);
        if (parameters != std::string::npos && at->second.find("::", parameters) > at->second.rfind(')')) at->second.resize(parameters);
        if (const char* const method = public_name_of(at->second)) at->second = method;
        return at->second;
    }
    static wait_node call_node(peer_id callee, const call_origin& origin) noexcept {
        return {callee, wait_node::kind::call, origin.caller.value, std::uint64_t{origin.slot} << 32 | origin.generation};
    }
    wait_node actor_node(const actor_state& actor) const noexcept {
        return {m_self, wait_node::kind::actor, simulated_system::identity_of(&actor), 0};
    }

    void add_edge(const owner& from, const wait_node& to, std::string text, std::uint64_t id = 0, wait_remedy remedy = wait_remedy::none) {
        if (from.node && m_edges.size() < max_edges) m_edges.push_back({*from.node, to, id, from.needed, remedy, std::move(text)});
    }
    void add_row(const std::string& function, const std::string& text, peer_id where, time_point since) {
        const auto key = std::pair(function, text);
        if (m_rows.size() == max_rows && !m_rows.contains(key)) return;
        waiting_calls& row =
            m_rows.try_emplace(key, waiting_calls{function, 0, 0, waiting_calls::reason::answer, where, text}).first->second;
        ++row.count;
        if (since != never && since != time_point{}) row.longest_ns = std::max<std::int64_t>(row.longest_ns, (m_now - since).count());
    }

    /// `deadline` is that of the wait. An owner with a later one is not held up by it.
    owner owner_of(const task_context& context, time_point deadline, bool is_certain = true) {
        deadline = std::min(deadline, context.deadline);
        is_certain = is_certain && !context.stop.stop_requested();
        const auto listed = m_turns.find(context.turn);
        owner found;
        if (listed != m_turns.end()) found.turn = &listed->second;
        // Nothing can cancel what is shielded without a grace period.
        if (found.turn != nullptr && is_certain && !context.stop.stop_possible() && deadline == never) found.node = found.turn->node;
        return climb(context.stop, found, deadline, is_certain);
    }
    /// Continues `owner_of` at a token.
    owner climb(stop_token token, owner found, time_point deadline, bool is_certain) {
        for (; token.stop_possible(); token = stop_chain::parent_of(token)) {
            if (found.turn != nullptr && token == found.turn->stop) {
                if (is_certain && deadline >= found.turn->deadline) found.node = found.turn->node;
                break;
            }
            const stop_source& source = stop_chain::source_of(token);
            switch (stop_chain::kind_of(token)) {
                case stop_kind::join: break;
                case stop_kind::plain: is_certain = false; break;
                case stop_kind::observed:  // timeout() shares the contender of its parent
                    if (wait_source::contender_of(token) != wait_source::contender_of(stop_chain::parent_of(token)))
                        return alternative_of(token, found, deadline, is_certain);
                    break;
                case stop_kind::served: {
                    const served_call& call = static_cast<const served_call::cancellation&>(source).call;
                    if (is_certain && deadline >= call.task().deadline) found.node = call_node(m_self, call.origin());
                    found.caller = call.origin().caller;
                    return found;
                }
                case stop_kind::awaited: return awaiter_of(token, deadline, is_certain);
            }
        }
        return found;
    }

    /// Continues `owner_of` at the token of an alternative of when_any, which is stuck only if all of its alternatives are.
    owner alternative_of(stop_token token, owner found, time_point deadline, bool is_certain) {
        const auto* const entry = static_cast<const race_entry*>(wait_source::contender_of(token));
        if (m_depth == max_depth) return found;
        ++m_depth;
        found = climb(stop_chain::parent_of(token), found, deadline, is_certain && entry != nullptr);
        --m_depth;
        if (entry == nullptr || !found.node) return found;
        const wait_node all{m_self, wait_node::kind::scope, simulated_system::identity_of(entry->owner), 1};
        const wait_node one{m_self, wait_node::kind::scope, simulated_system::identity_of(entry), 2};
        add_edge(found, all, {});
        add_edge({all, entry->alternatives}, one, {});
        found.node = one;
        found.needed = 1;
        return found;
    }

    static bool is_of_scope(stop_token token) noexcept {
        return token.stop_possible() && stop_chain::kind_of(token) == stop_kind::awaited &&
               static_cast<const awaited_source&>(stop_chain::source_of(token)).tasks() != nullptr;
    }
    /// Continues `owner_of` at the token of an awaited_source.
    owner awaiter_of(stop_token token, time_point deadline, bool is_certain) {
        const auto& source = static_cast<const awaited_source&>(stop_chain::source_of(token));
        const std::unique_lock lock(source.reading(), std::try_to_lock);  // futures may await each other
        if (!lock || m_depth == max_depth) return {};
        const task_context* const awaiter = source.awaiter();
        const stop_token parent = stop_chain::parent_of(token);
        ++m_depth;
        owner found;
        if (awaiter != nullptr) {
            found = owner_of(*awaiter, deadline, is_certain);
        } else if (source.tasks() == nullptr && is_of_scope(parent)) {
            found = awaiter_of(parent, deadline, is_certain);  // the scope of a spawn_future waits for it too
        }
        --m_depth;
        if (source.tasks() == nullptr || !found.node) return found;
        // Any task of a scope that still runs may cancel the others.
        const wait_node tasks{m_self, wait_node::kind::scope, simulated_system::identity_of(&source), 0};
        add_edge(found, tasks, {});
        found.node = tasks;
        found.needed = source.tasks()->load(std::memory_order_relaxed);
        return found;
    }

    void note_turn(const actor_state& actor, const listed_turn& turn) {
        turn_record& record = m_turns[&turn.turn] = {turn_node(actor, turn.turn.number), turn.context.stop, turn.context.deadline,
                                                     method_title(turn.turn.method), title_of(actor)};
        if (turn.turn.method == nullptr) record.method += " of " + demangle(actor.type().name());
        if (!turn.is_outermost()) return;
        m_running[&actor] = record.method;
        add_edge({actor_node(actor)}, record.node, waits_for(record));
        if (actor.number() != 0) add_edge({wait_node{m_self, wait_node::kind::number, actor.number(), 0}}, record.node, waits_for(record));
        if (const std::string name = actor.registered_name(); !name.empty())
            add_edge({wait_node{m_self, wait_node::kind::name, fnv1a(name), 0}}, record.node, waits_for(record));
    }
    std::string waits_for(const turn_record& turn) const {
        const bool has_name = turn.actor.ends_with('"');
        return concat({"waits for ", turn.method, has_name ? " of " + turn.actor : std::string(), " on ", member_name(m_self)});
    }

    void add_caller_of(const listed_turn& turn) {
        const auto record = m_turns.find(&turn.turn);
        if (record == m_turns.end() || record->second.node.second != turn.turn.number || turn.turn.caller == nullptr) return;
        const owner from = owner_of(*turn.turn.caller, never);
        add_edge(from, record->second.node, waits_for(record->second));
        if (from.turn != nullptr) add_held_row(from, record->second.method, m_self, never);
    }
    void add_held_row(const owner& from, const std::string& callee, peer_id where, time_point since) {
        add_row(from.turn->method, concat({"for ", callee, " on ", member_name(where), ", and holds ", from.turn->actor}), where, since);
    }

    void add_wait(const listed_wait& wait) {
        const wait_subject& what = wait.subject;
        const owner from = owner_of(*what.waiter, never);
        if (what.pool != nullptr) return add_pool_wait(wait, from);
        if (const awaited_end* const end = listed_end::of(wait)) return add_end_wait(wait, *end, from);
        const wait_node to = what.actor != nullptr
                                 ? actor_node(*what.actor)
                                 : wait_node{holder_of(*what.handle), wait_node::kind::name, fnv1a(name_of(*what.handle)), 0};
        if (what.actor != nullptr && what.actor != m_last_actor) m_last_title = title_of(*(m_last_actor = what.actor));
        const std::string actor = what.actor != nullptr ? m_last_title : title_of(name_of(*what.handle));
        if (what.is == wait_subject::kind::mailbox) {
            const std::string text = "for space in the mailbox of " + actor;
            add_edge(from, to, "waits " + text, wait.id, what.cancel != nullptr ? wait_remedy::fail_send : wait_remedy::none);
            return add_row(from.turn != nullptr ? from.turn->method : "tell", text, to.at, wait.since);
        }
        std::string method = method_title(what.method);
        wait_remedy remedy = what.waiter->deadline != never ? wait_remedy::fail_timed : wait_remedy::fail_call;
        if (what.actor->is_reentrant()) remedy = wait_remedy::admit;
        if (what.is == wait_subject::kind::access) remedy = what.method == stop_method ? wait_remedy::fail_call : wait_remedy::none;
        add_edge(from, to, remedy != wait_remedy::none ? "calls " + method : std::string(), wait.id, remedy);
        const auto running = m_running.find(what.actor);
        const std::string caller =
            from.turn != nullptr ? "by " + from.turn->method : "from " + member_name(from.caller ? from.caller : m_self);
        add_row(method,
                concat({"for ", actor, ", which is running ", running != m_running.end() ? running->second : "another method", "; called ",
                        caller}),
                m_self, wait.since);
    }

    void add_end_wait(const listed_wait& wait, const awaited_end& end, const owner& from) {
        const wait_node to = end.local != nullptr ? actor_node(*end.local) : end.node;
        add_edge(from, to, concat({"calls ", wait.subject.method}), wait.id, wait_remedy::fail_call);
        std::string actor = end.name.empty() ? concat({"actor ", to.first}) : title_of(end.name);
        if (end.local != nullptr) actor = title_of(*end.local);
        if (from.turn != nullptr) return add_held_row(from, "the end of " + actor, to.at, wait.since);
        add_row(terminated_method, concat({"for the end of ", actor, " on ", member_name(to.at)}), to.at, wait.since);
    }

    void add_pool_wait(const listed_wait& wait, const owner& from) {
        const wait_subject& what = wait.subject;
        add_row(from.turn != nullptr ? from.turn->method : "(pool request)", "for a free instance of an actor pool", m_self, wait.since);
        if (!from.node) return;
        const wait_node pool = pool_node(m_self, *what.pool);
        add_edge(from, pool, "waits for an instance of a pool", wait.id,
                 what.cancel != nullptr ? wait_remedy::fail_call : wait_remedy::none);
        if (!m_pools.insert(what.pool).second) return;
        std::vector<wait_node> instances;
        const std::size_t max_instances = what.pool->visit_instances([&](const actor_state* here, object_id there) {
            instances.push_back(here != nullptr ? actor_node(*here) : wait_node{there.owner, wait_node::kind::number, there.number, 0});
        });
        for (const wait_node& each : instances) add_edge({pool, std::max(max_instances, instances.size())}, each, {});
    }

    void add_calls(call_channel& channel) {
        const peer_id callee = channel.link().peer();
        const wait_node link{m_self, wait_node::kind::link, callee.value, 0};
        bool is_link_awaited = false;
        std::vector<wait_node> slots;
        channel.inspect([&](const call_channel::call_view& call) {
            const bool is_sent = call.generation != 0;
            const wait_node to = is_sent ? call_node(callee, {m_self, call.slot, call.generation}) : link;
            if (is_sent && call.slot < channel.slots()) slots.push_back(to);
            if (call.waiter == nullptr || call.function->is_control.load(std::memory_order_relaxed)) return;
            const owner from = owner_of(*call.waiter, call.deadline);
            if (!from.node && from.turn == nullptr) return;
            const std::string& function = title_of(*call.function);
            if (is_sent) {
                if (function == terminated_method) return;  // see add_end_wait
                add_edge(from, to, "calls " + function);
                if (from.turn != nullptr) add_held_row(from, function, callee, call.since);
                return;
            }
            const std::string text = concat({"to send ", function, " to ", member_name(callee), ", behind earlier calls and messages"});
            add_edge(from, to, "waits " + text, call.id, wait_remedy::fail_send);
            if (from.turn != nullptr) add_row(from.turn->method, concat({text, ", and holds ", from.turn->actor}), callee, call.since);
            is_link_awaited = true;
        });
        if (!is_link_awaited) return;
        for (const wait_node& each : slots) add_edge({link, channel.slots()}, each, {});
    }

    call_service& m_calls;
    const peer_id m_self;
    const std::shared_ptr<const mesh::view> m_members;
    const time_point m_now = m_calls.env().now();
    std::map<const actor_turn*, turn_record> m_turns;
    std::map<const actor_state*, std::string> m_running;  // the method of each
    std::map<const function_entry*, std::string> m_functions;
    std::set<const awaited_pool*> m_pools;
    const actor_state* m_last_actor = nullptr;
    std::string m_last_title;
    std::size_t m_depth = 0;
    std::vector<wait_edge> m_edges;
    std::map<std::pair<std::string, std::string>, waiting_calls> m_rows;
};

}  // namespace covey::detail
