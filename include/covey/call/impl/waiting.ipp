#pragma once

#include <covey/call/detail/resource_ledger.hpp>
#include <covey/call/detail/service_state.hpp>
#include <covey/call/service.hpp>
#include <covey/core/detail/concat.hpp>

#include <algorithm>

namespace covey {

namespace detail {

/// Adds up calls of one function that wait for the same.
class waiting_sum {
public:
    waiting_sum(std::vector<waiting_calls>& to, time_point now) : m_to(to), m_now(now) {}

    void add(const function_entry& function, time_point since, waiting_calls::reason why, peer_id where, const std::string& text) {
        const std::string name = function.readable_name();
        auto at = std::find_if(m_to.begin(), m_to.end(), [&](const waiting_calls& each) {
            return each.why == why && each.where == where && each.function == name && each.text == text;
        });
        if (at == m_to.end()) at = m_to.insert(at, waiting_calls{name, 0, 0, why, where, text});
        ++at->count;
        if (since != time_point{}) at->longest_ns = std::max<std::int64_t>(at->longest_ns, (m_now - since).count());
    }

private:
    std::vector<waiting_calls>& m_to;
    const time_point m_now;
};

inline std::string name_of(const mesh::view& members, peer_id who) {
    const member* const m = members.find(who);
    return m != nullptr ? m->name() : to_string(who);
}

COVEY_INLINE std::string describe_shortage(const resource_ledger& ledger, const quantities& needs,
                                           const std::vector<resource_ledger::entry>& entries, const mesh::view& members) {
    std::string text = concat({"for ", needs.text(), " at ", members.members.front().name(), ": ", ledger.shortage(needs)});
    const auto holder = std::find_if(entries.begin(), entries.end(),
                                     [&needs](const auto& each) { return !each.is_waiting && each.what.competes_with(needs); });
    if (holder != entries.end()) text += concat({", by ", holder->function->readable_name(), " of ", name_of(members, holder->caller)});
    return text;
}

}  // namespace detail

COVEY_INLINE call_service::waiting_note::waiting_note(call_service& at, std::string function) : m_service(at), m_since(at.env().now()) {
    m_what.function = std::move(function);
    const std::lock_guard lock(at.m_state->mutex);
    at.m_state->notes.push_back(this);
}

COVEY_INLINE call_service::waiting_note::~waiting_note() {
    const std::lock_guard lock(m_service.m_state->mutex);
    std::erase(m_service.m_state->notes, this);
}

COVEY_INLINE void call_service::waiting_note::set(waiting_calls::reason why, std::string text) {
    const std::lock_guard lock(m_service.m_state->mutex);
    m_what.why = why;
    m_what.text = std::move(text);
}

COVEY_INLINE std::vector<std::shared_ptr<call_channel>> call_service::channels() const {
    const std::lock_guard lock(m_state->mutex);
    return m_state->channels;
}

COVEY_INLINE std::vector<waiting_calls> call_service::waiting() const {
    using reason = waiting_calls::reason;
    constexpr std::size_t most = 4096;  // of each kind, for whoever wants to know holds up the others
    std::vector<waiting_calls> all;
    detail::waiting_sum sum(all, m_env.now());
    const std::shared_ptr<const mesh::view> members = m_state->view();

    if (m_state->records->placement != nullptr) m_state->records->placement->describe_waiting(all);

    const std::vector<detail::resource_ledger::entry> entries = m_state->records->resources.entries();
    for (const detail::resource_ledger::entry& each : entries) {
        if (!each.is_waiting) continue;
        sum.add(*each.function, each.since, reason::resources, m_self,
                detail::describe_shortage(m_state->records->resources, each.what, entries, *members));
    }

    {
        const std::lock_guard lock(m_state->mutex);
        for (const waiting_note* each : m_state->notes) {
            if (each->m_what.text.empty()) continue;
            all.push_back(each->m_what);
            all.back().count = 1;
            all.back().longest_ns = (m_env.now() - each->m_since).count();
        }
    }
    struct pending {
        const function_entry* function;
        time_point since;
        bool is_sent;
    };
    for (const std::shared_ptr<call_channel>& channel : channels()) {
        std::vector<pending> some;
        some.reserve(most);
        channel->for_each_waiting(most, [&](const function_entry& f, time_point since, bool sent) { some.push_back({&f, since, sent}); });
        const peer_id who = channel->link().peer();
        const std::string name = detail::name_of(*members, who);
        const member* const m = members->find(who);
        const bool is_suspect = m != nullptr && m->state() == member_state::suspect;
        const std::string answer =
            detail::concat({"for the reply from ", name,
                            is_suspect ? ", which has stopped answering probes: it may be dead" : ", where it is running or queued"});
        const std::string slot = detail::concat({"to be sent to ", name,
                                                 channel->link().congested()
                                                     ? ", which reads slowly"
                                                     : ", which has the maximum number of calls in flight from this peer (call_credit)"});
        for (const pending& each : some) {
            sum.add(*each.function, each.since, each.is_sent ? reason::answer : reason::slot, who, each.is_sent ? answer : slot);
        }
    }
    // They come last, so that they can replace the rows of their own remote functions.
    for (detail::wait_reporter* each : m_state->records->reporters.all()) each->describe_waits(all);
    std::sort(all.begin(), all.end(), [](const auto& a, const auto& b) { return a.longest_ns > b.longest_ns; });
    return all;
}

}  // namespace covey
