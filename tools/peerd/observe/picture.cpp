#include <peerd/observe/picture.hpp>

#include <peerd/hosting/deploy.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <cmath>
#include <set>

namespace peerd {

namespace {

using covey::call_counts;
using std::chrono::duration_cast;
using std::chrono::milliseconds;

/// Who is in no view any more and may have said goodbye: that is known so much later at most.
constexpr auto word_of_end = std::chrono::seconds(3);

/// f(place, number) for all of them; places are the same each time.
template <class Counts, class F>
void each_number(Counts& counts, F f) {
    std::uint16_t place = 0;
    for (auto& n : counts.ends) f(place++, n);
    f(place++, counts.bytes_in);
    f(place++, counts.bytes_out);
    for (auto& n : counts.latency.counts) f(place++, n);
}

/// One more sample of a curve.
void push(std::string& curve, char digit) {
    curve += digit;
    if (curve.size() > picture::samples_max) curve.erase(0, curve.size() - picture::samples_max);
}

}  // namespace

const char* name_of(covey::errc code) {
    constexpr std::array names{"unknown",        "timed_out",        "peer_lost",          "link_lost",     "unreachable",
                               "unknown_peer",   "unknown_function", "build_mismatch",     "bad_message",   "message_too_large",
                               "protocol_error", "auth_failed",      "wrong_cluster",      "insecure_bind", "address_in_use",
                               "bad_address",    "overloaded",       "shut_down",          "no_peer",       "bad_argument",
                               "no_gpu",         "gpu_failed",       "gpu_context_lost",   "group_broken",  "out_of_memory",
                               "object_lost",    "actor_lost",       "deadlock_suspected", "name_taken",    "no_such_resources"};
    static_assert(names.size() == static_cast<std::size_t>(covey::last_errc) + 1);
    return names[code <= covey::last_errc ? static_cast<std::size_t>(code) : 0];
}

std::vector<error_count> errors_of(const covey::call_counts& counts) {
    std::vector<error_count> all;
    if (counts.exceptions() != 0) all.push_back({"exception", counts.exceptions()});
    if (counts.stops() != 0) all.push_back({"stopped", counts.stops()});
    for (std::size_t i = 1; i < covey::call_counts::exception; ++i) {
        if (counts.ends[i] != 0) all.push_back({name_of(static_cast<covey::errc>(i)), counts.ends[i]});
    }
    return all;
}

const char* name_of(covey::waiting_calls::reason why) {
    using reason = covey::waiting_calls::reason;
    switch (why) {
        case reason::thread: return "thread";
        case reason::resources: return "resources";
        case reason::slot: return "slot";
        case reason::answer: return "answer";
    }
    return "unknown";
}

nlohmann::json member_json(const covey::member& m, covey::mesh::load load) {
    nlohmann::json labels = nlohmann::json::object(), resources = nlohmann::json::object();
    for (const auto& [name, value] : m.labels()) labels[name] = value;
    for (const auto& [name, count] : m.resources()) resources[name] = count;
    return {{"id", to_string(m.id())},
            {"name", m.name()},
            {"address", to_string(m.address())},
            {"role", to_string(m.role())},
            {"state", to_string(m.state())},
            {"flaky", m.is_flaky()},
            {"unreachable", m.is_unreachable()},
            {"threads", m.threads()},
            {"memory_mib", m.memory_mib()},
            {"gpus", m.gpus()},
            {"resources", std::move(resources)},
            {"labels", std::move(labels)},
            {"load", {{"cores", load.cores}, {"queue", load.queue}, {"memory", load.memory}, {"gpus", load.gpus}}}};  // of 15
}

nlohmann::json refusals_json(std::span<const std::uint64_t> refused) {
    nlohmann::json counts = nlohmann::json::object();
    for (std::size_t i = 1; i < refused.size(); ++i) {
        if (refused[i] != 0) counts[name_of(static_cast<covey::errc>(i))] = refused[i];
    }
    return counts;
}

picture::picture(std::string cluster, std::string address, time_point now)
    : m_cluster(std::move(cluster)),
      m_address(std::move(address)),
      m_why_nobody("not connected yet"),
      m_reached_since(now),
      m_next_sample(now + sample),
      m_rates_since(now) {}

/// Adds to `sum` what is new since `last`, and gives how many more calls have ended.
std::uint64_t picture::add_news(call_counts& sum, const call_counts& now, few_numbers& last) {
    few_numbers seen;
    std::array<std::uint64_t, call_counts::ways_to_end + 2 + covey::latency_histogram::size> more{};
    auto before = last.cbegin();
    each_number(now, [&](std::uint16_t place, std::uint64_t n) {
        std::uint64_t old = 0;
        if (before != last.cend() && before->first == place) old = (before++)->second;
        if (n != 0) seen.emplace_back(place, n);
        more[place] = n > old ? n - old : 0;
    });
    std::uint64_t calls = 0;
    each_number(sum, [&](std::uint16_t place, std::uint64_t& n) {
        n += more[place];
        if (place < call_counts::ways_to_end) calls += more[place];
    });
    sum.latency.longest_ns = std::max(sum.latency.longest_ns, now.latency.longest_ns);
    last = std::move(seen);
    return calls;
}

void picture::note(const char* what, const covey::member& who, time_point now) {
    m_events.push_back({now, what, who.name().empty() ? to_string(who.id()) : who.name()});
    if (m_events.size() > events_max) m_events.pop_front();
}

void picture::end(one_member& m, fate how, time_point now) {
    m.is = how;
    m.since = now;
    m.waiting.clear();
    m.actors.clear();
    m.served = {};
    ++(how == fate::left ? m_left : m_lost);
    note(how == fate::left ? "left" : "lost", m.what, now);
}

void picture::see(const covey::mesh::view& seen, const how_ended& ended, time_point now) {
    if (seen.members.empty()) return;
    take_samples(now);
    if (m_why_nobody) {
        m_why_nobody.reset();
        m_reached_since = now;
    }
    const covey::member& teller = seen.members.front();
    m_asked = teller.name() + " at " + to_string(teller.address());
    m_is_split = seen.is_split_suspected;
    m_members_at_most = seen.members_at_most;
    m_left_out = 0;
    std::set<covey::peer_id> here;
    for (const covey::member& m : seen.members) {
        if (m.role() == covey::member_role::observer) continue;
        const auto known = m_members.find(m.id());
        if (known == m_members.end() && m_members.size() >= members_max) {
            ++m_left_out;
            continue;
        }
        here.insert(m.id());
        one_member& one = known != m_members.end() ? known->second : m_members[m.id()];
        const bool is_new = known == m_members.end();
        const bool is_back = !is_new && (one.is == fate::lost || one.is == fate::left);
        const bool changes = !is_new && !is_back && one.what.state() != m.state();
        if (is_new || is_back || changes) one.since = now;
        if (is_new) one.first_seen = now;
        one.what = m;
        one.is = fate::here;
        if (is_new && !m_is_first) {
            ++m_joined;
            note("joined", m, now);
        }
        if (is_back) note("back", m, now);
        if (changes) note(m.state() == covey::member_state::suspect ? "suspect" : "answers", m, now);
    }
    m_is_first = false;
    for (auto& [id, m] : m_members) {
        if (here.contains(id) || m.is == fate::lost || m.is == fate::left) continue;
        if (m.is == fate::here) {
            m.is = fate::missing;
            m.since = now;
        }
        const std::optional<covey::member_state> how = ended(id);
        if (how == covey::member_state::left) {
            end(m, fate::left, now);
        } else if (how == covey::member_state::dead || now - m.since >= word_of_end) {
            end(m, fate::lost, now);
        }
    }
    forget(now);
}

void picture::see_nothing(std::string why, time_point now) {
    take_samples(now);
    if (!m_why_nobody) m_reached_since = now;
    m_why_nobody = std::move(why);
    forget(now);
}

/// Those who are gone for long, and sooner where another has taken their name; the oldest where they are too many.
void picture::forget(time_point now) {
    std::set<std::string> names;
    for (const auto& [id, m] : m_members) {
        if (m.is == fate::here) names.insert(m.what.name());
    }
    std::vector<std::pair<time_point, covey::peer_id>> gone;
    std::erase_if(m_members, [&](const auto& each) {
        const auto& [id, m] = each;
        if (m.is != fate::lost && m.is != fate::left) return false;
        const bool is_missed = m.is == fate::lost && !names.contains(m.what.name());
        if (now - m.since >= (is_missed ? lost_for : left_for)) return true;
        gone.emplace_back(m.since, id);
        return false;
    });
    std::sort(gone.begin(), gone.end());
    for (std::size_t i = 0; i + gone_max < gone.size(); ++i) m_members.erase(gone[i].second);
}

void picture::hear(const member_news& news) {
    const auto at = m_members.find(news.from);
    if (at == m_members.end() || at->second.is != fate::here) return;
    one_member& m = at->second;
    for (const covey::function_statistics& f : news.calls.functions) {
        if (!m_functions.contains(f.name) && m_functions.size() >= functions_max) continue;
        one_function& sum = m_functions[f.name];
        auto& [made, served] = m.functions[f.name];
        add_news(sum.made, f.made, made);
        const std::uint64_t fresh = add_news(sum.served, f.served, served);
        // What is heard first may be of days.
        if (!m.is_heard) continue;
        sum.calls.fresh += fresh;
        if (is_internal(f.name)) continue;
        m.served.fresh += fresh;
        m_served.fresh += fresh;
    }
    for (std::size_t i = 0; i < m_refused.size(); ++i) {
        if (news.calls.refused[i] > m.refused[i]) m_refused[i] += news.calls.refused[i] - m.refused[i];
        m.refused[i] = news.calls.refused[i];
    }
    m.waiting = news.waiting;
    m.actors = news.actors;
    if (news.rdma) m.rdma = *news.rdma;
    if (news.registered) m.registered = *news.registered;
    m.is_heard = true;
    m_has_news = true;
}

void picture::set_use(const std::map<covey::peer_id, measured_use>& all) {
    for (auto& [id, m] : m_members) {
        const auto at = all.find(id);
        m.use = at != all.end() ? std::optional(at->second) : std::nullopt;
    }
}

void picture::set_use_by_name(const std::map<std::string, measured_use>& all) {
    std::map<std::string_view, one_member*> newest;
    for (auto& [id, m] : m_members) {
        m.use.reset();
        if (m.is != fate::here) continue;
        one_member*& known = newest[m.what.name()];
        if (known == nullptr || known->first_seen < m.first_seen) known = &m;
    }
    for (const auto& [name, use] : all) {
        if (const auto at = newest.find(name); at != newest.end()) at->second->use = use;
    }
}

bool picture::has_member_for(const measured_use& process) const {
    return std::any_of(m_members.begin(), m_members.end(), [&process](const auto& each) {
        const one_member& m = each.second;
        return m.is == fate::here && m.use && m.use->pid == process.pid && m.use->host == process.host;
    });
}

/// A daemon gossips the number of its open calls, which mostly wait. Its load is the measured share of its host's CPUs instead.
covey::mesh::load picture::load_of(const one_member& m) {
    covey::mesh::load load = m.what.load();
    if (!m.what.label(deploy_label)) return load;
    load.cores = m.use && m.use->cpus != 0 ? covey::mesh::load::level(m.use->cores.value_or(0) / m.use->cpus) : 0;
    load.queue = 0;
    return load;
}

void picture::take_samples(time_point now) {
    std::uint64_t samples = 0;
    for (; m_next_sample <= now; m_next_sample += sample) ++samples;
    if (samples == 0) return;
    // In a large mesh news come less often, and tell of more seconds.
    const bool has_news = std::exchange(m_has_news, false) || m_why_nobody;
    const double seconds = std::chrono::duration<double>(now - m_rates_since).count();
    if (has_news) {
        m_rates_since = now;
        m_measured = m_why_nobody ? 0 : std::min(m_measured + 1, 3u);
        live_metrics live;
        for (const auto& [id, m] : m_members) {
            if (m.is == fate::here) live.push_back(&m.registered);
        }
        m_deployments.sample(live, seconds);
        m_language_models.sample(live, seconds);
        m_traffic.sample(m_why_nobody ? live_metrics() : live, seconds);
    }
    // Half of it was there before, so that numbers can be read.
    const auto take = [&](rate& r) {
        if (!has_news) return;
        const double measured = static_cast<double>(std::exchange(r.fresh, 0)) / seconds;
        r.per_second = m_measured == 2 ? measured : (r.per_second + measured) / 2;
        if (r.per_second < 0.05) r.per_second = 0;
    };
    for (auto& [name, f] : m_functions) take(f.calls);
    take(m_served);
    const auto served = static_cast<std::uint64_t>(std::llround(m_served.per_second));
    const std::uint64_t points = std::min<std::uint64_t>(samples, samples_max);
    for (std::uint64_t i = 0; i < points; ++i) m_served_samples.push_back(served);
    while (m_served_samples.size() > samples_max) m_served_samples.pop_front();
    constexpr const char* digits = "0123456789abcdef";
    for (auto& [id, m] : m_members) {
        take(m.served);
        const bool is_known = !m_why_nobody && m.is == fate::here;
        for (std::uint64_t i = 0; i < points; ++i) {
            push(m.load, is_known ? digits[load_of(m).cores] : '.');
            push(m.queue, is_known ? digits[load_of(m).queue] : '.');
        }
    }
}

std::string picture::name_of_peer(covey::peer_id id) const {
    const auto at = m_members.find(id);
    return at == m_members.end() || at->second.what.name().empty() ? to_string(id) : at->second.what.name();
}

nlohmann::json picture::members_json(time_point now) const {
    nlohmann::json all = nlohmann::json::array();
    for (const auto& [id, m] : m_members) {
        nlohmann::json& fields = all.emplace_back(member_json(m.what, load_of(m)));
        if (m.is != fate::here) fields["state"] = m.is == fate::missing ? "suspect" : m.is == fate::lost ? "lost" : "left";
        fields.update({{"use", nullptr},
                       {"state_ms", duration_cast<milliseconds>(now - m.since).count()},
                       {"load_curve", m.load},
                       {"queue_curve", m.queue},
                       {"calls_per_second", m.served.per_second}});
        if (!m.use) continue;
        fields["use"] = {{"host", m.use->host},
                         {"pid", m.use->pid},
                         {"cpu_cores", m.use->cores ? nlohmann::json(*m.use->cores) : nlohmann::json()},
                         {"resident_bytes", m.use->usage.resident_bytes + m.use->hosted_bytes},
                         {"object_bytes", m.use->usage.object_bytes}};
    }
    return all;
}

nlohmann::json picture::calls_json() const {
    using entry = std::map<std::string, one_function>::const_pointer;
    // The program's own first, then by how often they were called, then by name.
    std::vector<std::pair<std::pair<bool, std::uint64_t>, entry>> order;
    for (const auto& each : m_functions)
        order.push_back({{is_internal(each.first), ~std::max(each.second.served.calls(), each.second.made.calls())}, &each});
    std::sort(order.begin(), order.end(),
              [](const auto& a, const auto& b) { return a.first != b.first ? a.first < b.first : a.second->first < b.second->first; });
    if (order.size() > functions_shown_max) order.resize(functions_shown_max);
    nlohmann::json all = nlohmann::json::array();
    for (const auto& [rank, e] : order) {
        const one_function& f = e->second;
        // Who called and who served both know of an error, or one of them alone.
        std::map<std::string, std::uint64_t> errors;
        for (const call_counts* const side : {&f.made, &f.served}) {
            for (const error_count& each : errors_of(*side)) errors[each.what] = std::max(errors[each.what], each.n);
        }
        all.push_back({{"function", e->first},
                       {"is_own", is_internal(e->first)},
                       {"calls", f.served.calls()},
                       {"made", f.made.calls()},
                       {"per_second", f.calls.per_second},
                       {"errors", errors},
                       {"p50_ns", f.served.latency.quantile(0.5).count()},
                       {"p99_ns", f.served.latency.quantile(0.99).count()},
                       {"longest_ns", f.served.latency.longest().count()},
                       {"bytes_in", f.served.bytes_in},
                       {"bytes_out", f.served.bytes_out}});
    }
    return all;
}

nlohmann::json picture::waiting_json() const {
    nlohmann::json all = nlohmann::json::array();
    for (const auto& [id, m] : m_members) {
        for (const covey::waiting_calls& each : m.waiting) {
            if (is_internal(each.function)) continue;
            if (all.size() == waiting_max) return all;
            all.push_back({{"member", name_of_peer(id)},
                           {"function", each.function},
                           {"calls", each.count},
                           {"longest_ns", each.longest_ns},
                           {"for", name_of(each.why)},
                           {"why", each.text}});
        }
    }
    return all;
}

nlohmann::json picture::actors_json() const {
    nlohmann::json all = nlohmann::json::array();
    for (const auto& [id, m] : m_members) {
        for (const covey::name_info& each : m.actors) {
            if (all.size() == actors_max) return all;
            all.push_back({{"name", each.name},
                           {"class", each.type},
                           {"peer", to_string(id)},
                           {"peer_name", name_of_peer(id)},
                           {"starts", each.starts},
                           {"replicas", each.replicas}});
        }
    }
    return all;
}

nlohmann::json picture::state(time_point now, std::int64_t wall_ms) const {
    nlohmann::json events = nlohmann::json::array();
    for (const event& e : m_events)
        events.push_back({{"at_ms", wall_ms - duration_cast<milliseconds>(now - e.at).count()}, {"what", e.what}, {"name", e.name}});
    return {{"at_ms", wall_ms},
            {"cluster", m_cluster},
            {"address", m_address},
            {"asked", m_asked},
            {"reached", !m_why_nobody.has_value()},
            {"why_not", m_why_nobody.value_or("")},
            {"reached_ms", duration_cast<milliseconds>(now - m_reached_since).count()},
            {"split_suspected", m_is_split},
            {"members_at_most", m_members_at_most},
            {"members_left_out", m_left_out},
            {"sample_ms", milliseconds(sample).count()},
            {"samples_max", samples_max},
            {"is_measured", m_measured >= 2},
            {"calls_per_second", m_served.per_second},
            {"calls_curve", m_served_samples},
            {"members", members_json(now)},
            {"calls", calls_json()},
            {"refused", refusals_json(m_refused)},
            {"waiting", waiting_json()},
            {"actors", actors_json()},
            {"deployments", m_deployments.to_json()},
            {"language_models", m_language_models.to_json()},
            {"events", std::move(events)}};
}

}  // namespace peerd
