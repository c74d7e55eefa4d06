// What a picture of a mesh says to Prometheus. Names and units follow its conventions; gauges of members are left out while nobody answers.
#include <peerd/observe/job_picture.hpp>

#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/metric_rules.hpp>
#include <covey/impl/demand_metrics.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <charconv>
#include <cmath>
#include <cstdio>
#include <cstdlib>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

namespace peerd {

using covey::detail::concat;

/// What one process has registered.
struct metric_source {
    std::string job, peer;
    const covey::metrics::snapshot* values = nullptr;
    bool is_live = false;
};

/// Collects series by family; see https://prometheus.io/docs/instrumenting/exposition_formats/
class exposition {
public:
    using labels = std::vector<std::pair<std::string_view, std::string_view>>;
    /// Prometheus itself sets the label "job".
    static constexpr std::string_view job_label = "job_id";

    /// The values that follow belong to this family, which may have been begun before.
    void begin(std::string_view name, const char* type, std::string_view help) {
        m_name = name;
        m_text = &m_families[m_name];
        if (!m_text->empty()) return;
        for (std::string& each : covey::detail::exported_names(m_name, std::string_view(type) == "histogram"))
            names.insert(std::move(each));
        *m_text = concat({"# HELP ", name, " ", escaped(help, "\n\\"), "\n# TYPE ", name, " ", type, "\n"});
    }
    void add(const labels& with, std::uint64_t n, std::string_view suffix = {}) { add(with, std::to_string(n), suffix); }
    void add(const labels& with, double x, std::string_view suffix = {}) {
        char number[32];
        std::snprintf(number, sizeof number, "%.9g", x);
        add(with, std::string(number), suffix);
    }

    void add(labels with, const std::string& number, std::string_view suffix) {
        if (!job.empty()) with.emplace(with.begin(), job_label, job);
        std::string list;
        for (const auto& [name, value] : with) list += concat({list.empty() ? "{" : ",", name, "=\"", escaped(value, "\n\\\""), "\""});
        *m_text += concat({m_name, suffix, list, list.empty() ? " " : "} ", number, "\n"});
    }

    std::string finish() const {
        std::string text;
        for (const auto& [name, lines] : m_families) text += lines;
        return text;
    }

    std::string job;                        ///< of the values that follow; empty: the mesh itself
    std::set<std::string> names;            ///< in use
    std::vector<metric_source> registered;  ///< to be added last

private:
    static std::string escaped(std::string_view text, std::string_view special) {
        std::string result;
        for (const char c : text) {
            if (special.find(c) != std::string_view::npos) result += '\\';
            result += c == '\n' ? 'n' : c;
        }
        return result;
    }

    std::map<std::string, std::string> m_families;
    std::string m_name;
    std::string* m_text = nullptr;
};

namespace {

/// Names may be bytes that are no UTF-8, with which Prometheus would take nothing at all.
std::string clean(const std::string& text) {
    using json = nlohmann::json;
    return json::parse(json(text).dump(-1, ' ', false, json::error_handler_t::replace)).get<std::string>();
}

/// Four times longer each: from 1 us to 18 minutes.
constexpr unsigned first_bound_bit = 10, bounds = 16;

void add_latency(exposition& out, const std::string& function, const covey::latency_histogram& times) {
    std::uint64_t so_far = 0;
    double sum = 0, begin = 0;
    std::size_t bucket = 0;
    for (unsigned b = 0; b <= bounds; ++b) {
        const bool is_last = b == bounds;
        const std::int64_t bound = std::int64_t{1} << (first_bound_bit + 2 * b);
        for (; bucket < times.counts.size() && (is_last || covey::latency_histogram::end_of(bucket).count() <= bound); ++bucket) {
            const std::int64_t end = std::min<std::int64_t>(covey::latency_histogram::end_of(bucket).count(), times.longest_ns);
            so_far += times.counts[bucket];
            sum += static_cast<double>(times.counts[bucket]) * (begin + static_cast<double>(end)) / 2e9;
            begin = static_cast<double>(end);
        }
        char text[32] = "+Inf";
        if (!is_last) std::snprintf(text, sizeof text, "%.9g", static_cast<double>(bound) / 1e9);
        out.add({{"function", function}, {"le", text}}, so_far, "_bucket");
    }
    out.add({{"function", function}}, sum, "_sum");
    out.add({{"function", function}}, so_far, "_count");
}

void add_usage(exposition& out, const std::string& peer, const std::string& name, const process_usage& use) {
    const exposition::labels with{{"peer", peer}, {"name", name}};
    out.begin("covey_process_cpu_seconds_total", "counter", "CPU time of a daemon, or of a job's peer and its children.");
    out.add(with, static_cast<double>(use.cpu_ns) / 1e9);
    out.begin("covey_process_resident_memory_bytes", "gauge", "Resident memory of a daemon, or of a job's peer and its children.");
    out.add(with, use.resident_bytes);
    out.begin("covey_object_store_bytes", "gauge", "Memory allocated for a process's objects.");
    out.add(with, use.object_bytes);
}

/// The shortest text that reads back as the same number.
std::string exact_number(double x) {
    if (std::isnan(x)) return "NaN";
    if (std::isinf(x)) return x > 0 ? "+Inf" : "-Inf";
    char text[32];
    return {text, std::to_chars(text, text + sizeof text, x, std::chars_format::general).ptr};
}

/// Returns false if the family is invalid or its name is taken.
bool begin_family(exposition& out, const covey::metrics::family& f) {
    if (covey::detail::metric_fault(f) != nullptr) return false;
    for (const std::string& name : covey::detail::exported_names(f.name, f.type == covey::metrics::kind::histogram)) {
        if (out.names.contains(name)) return false;
    }
    constexpr const char* types[] = {"counter", "gauge", "histogram"};
    out.begin(f.name, types[static_cast<std::size_t>(f.type)], clean(f.help.empty() ? f.name : f.help));
    return true;
}

/// Returns false if the sample is invalid.
bool add_sample(exposition& out, const std::string& peer, const covey::metrics::family& f, covey::metrics::sample s) {
    const bool is_histogram = f.type == covey::metrics::kind::histogram;
    if (covey::detail::metric_fault(s.labels) != nullptr || (is_histogram && s.buckets.size() != f.bounds.size() + 1)) return false;
    exposition::labels with{{"peer", peer}};
    for (auto& [name, value] : s.labels) {
        if (name == exposition::job_label && !out.job.empty()) return false;
        with.emplace_back(name, value = clean(value));
    }
    if (is_histogram) {
        std::uint64_t count = 0;
        for (std::size_t i = 0; i < s.buckets.size(); ++i) {
            const std::string bound = i < f.bounds.size() ? exact_number(f.bounds[i]) : "+Inf";
            with.emplace_back("le", bound);
            out.add(with, count += s.buckets[i], "_bucket");
            with.pop_back();
        }
        out.add(with, count, "_count");
    }
    out.add(with, exact_number(s.value), is_histogram ? "_sum" : "");
    return true;
}

/// Returns what the requests of a series of demand_metric need in all, by the label of one resource.
double demanded_amount(const covey::metrics::sample& s, std::string_view resource) {
    double each = 0;
    for (const auto& [name, value] : s.labels) {
        if (name == resource) each = std::strtod(value.c_str(), nullptr);
    }
    return std::isfinite(each * s.value) ? std::max(each * s.value, 0.0) : 0;
}

/// One series each, which is there without demand too, so that an external autoscaler needs no query.
void add_demand_totals(exposition& out) {
    const auto add = [&out](const char* name, const char* help, std::string_view resource, double unit) {
        double total = 0;
        for (const metric_source& source : out.registered) {
            for (const covey::metrics::family& f : source.values->families) {
                if (!source.is_live || f.name != covey::detail::demand_metric) continue;
                for (const covey::metrics::sample& s : f.samples) total += demanded_amount(s, resource);
            }
        }
        out.begin(name, "gauge", help);
        out.add({}, exact_number(total * unit), {});
    };
    out.job.clear();
    add("covey_demand_cores", "Cores that waiting calls, actors, gangs and queued jobs need.", "cores", 1);
    add("covey_demand_gpus", "GPUs that waiting calls, actors, gangs and queued jobs need.", "gpus", 1);
    add("covey_demand_memory_bytes", "Memory that waiting calls, actors, gangs and queued jobs need.", "memory_mib", 1 << 20);
}

/// Members may run different programs, and one bad line would make Prometheus refuse the whole text. So conflicts are left out and counted.
void add_registered(exposition& out) {
    constexpr const char* dropped_name = "covey_metrics_dropped";
    out.names.insert(dropped_name);
    std::uint64_t dropped = 0;
    std::map<std::string_view, std::vector<std::pair<const metric_source*, const covey::metrics::family*>>> by_name;
    for (const metric_source& source : out.registered) {
        dropped += source.values->dropped;
        for (const covey::metrics::family& f : source.values->families) {
            if (source.is_live || f.type != covey::metrics::kind::gauge) by_name[f.name].emplace_back(&source, &f);
        }
    }
    for (const auto& [name, all] : by_name) {
        const covey::metrics::family& first = *all.front().second;
        const bool has_begun = begin_family(out, first);
        for (const auto& [source, f] : all) {
            out.job = source->job;
            const bool fits = has_begun && f->type == first.type && covey::detail::metric_fault(*f) == nullptr;
            for (const covey::metrics::sample& s : f->samples) {
                if (!fits || !add_sample(out, source->peer, *f, s)) ++dropped;
            }
        }
    }
    out.job.clear();
    out.begin(dropped_name, "gauge", "Registrations beyond a process's limit, and series left out for a conflicting name or type.");
    out.add({}, dropped);
}

}  // namespace

std::string metrics_text(const picture* mesh, const std::vector<const job_picture*>& jobs) {
    exposition out;
    if (mesh != nullptr) mesh->add_metrics(out);
    for (const job_picture* job : jobs) {
        out.job = clean(job->id());
        job->add_metrics(out);
    }
    add_demand_totals(out);
    add_registered(out);
    return out.finish();
}

void job_picture::add_metrics(exposition& out) const {
    out.begin("covey_job_info", "gauge", "Always 1; the labels give a job's program, owner and state.");
    out.add({{"program", clean(first_part().program)}, {"by", clean(first_part().by)}, {"state", m_state}}, std::uint64_t{1});
    out.begin("covey_job_failures_total", "counter", "Processes of a job that crashed, failed or could not start.");
    out.add({}, failure_count());
    if (m_has_mesh || m_state == "queued") m_mesh.add_metrics(out);
    add_process_metrics(out);
    if (m_tasks) {
        out.begin("covey_job_tasks", "gauge", "Tasks of an array, by state.");
        const std::uint64_t begun = m_tasks->succeeded + m_tasks->failed + m_tasks->running;
        out.add({{"state", "waiting"}}, m_tasks->total - std::min(begun, m_tasks->total));
        out.add({{"state", "running"}}, m_tasks->running);
        out.add({{"state", "succeeded"}}, m_tasks->succeeded);
        out.add({{"state", "failed"}}, m_tasks->failed);
    }
    if (m_state == "queued" || (m_tasks && is_running())) out.registered.push_back({out.job, {}, &m_queued_demand, true});
}

/// Adds the processes that are no members of a mesh. Those of an array are one series.
void job_picture::add_process_metrics(exposition& out) const {
    if (m_is_array) {
        const total_use use = total();
        const process_usage sum{0, static_cast<std::int64_t>(m_array_cpu_seconds * 1e9), use.resident_bytes, use.object_bytes};
        if (is_running()) add_usage(out, "tasks", clean(first_part().program), sum);
        return;
    }
    std::set<std::string> added;
    for (const auto& [name, use] : m_processes) {
        const std::string peer = clean(use.host) + ":" + std::to_string(use.pid);
        if (!m_mesh.has_member_for(use) && added.insert(peer).second) add_usage(out, peer, clean(name), use.usage);
    }
}

void picture::add_metrics(exposition& out) const {
    out.begin("covey_mesh_reachable", "gauge", "Whether a member of the mesh answers.");
    out.add({}, std::uint64_t{!m_why_nobody.has_value()});
    if (!m_why_nobody) {
        std::uint64_t alive = 0, suspect = 0;
        for (const auto& [id, m] : m_members) {
            if (m.is == fate::here) ++(m.what.state() == covey::member_state::alive ? alive : suspect);
            if (m.is == fate::missing) ++suspect;
        }
        out.begin("covey_members", "gauge", "Members of the mesh.");
        out.add({{"state", "alive"}}, alive + m_left_out);
        out.add({{"state", "suspect"}}, suspect);
        out.begin("covey_partition_suspected", "gauge", "Whether a network partition is suspected.");
        out.add({}, std::uint64_t{m_is_split});
    }
    out.begin("covey_members_joined_total", "counter", "Members that joined since the dashboard started.");
    out.add({}, m_joined);
    out.begin("covey_members_lost_total", "counter", "Members that were declared dead.");
    out.add({}, m_lost);
    out.begin("covey_members_left_total", "counter", "Members that left gracefully.");
    out.add({}, m_left);

    // Each by its id, which is another one in each life; names need not be unique.
    const auto each_here = [&](const char* name, const char* help, auto add) {
        if (m_why_nobody) return;
        out.begin(name, "gauge", help);
        for (const auto& [id, m] : m_members) {
            if (m.is == fate::here) add(to_string(id), clean(m.what.name()), m);
        }
    };
    each_here("covey_member_info", "Always 1; the labels give a member's name, address and role.",
              [&](const std::string& id, const std::string& name, const one_member& m) {
                  out.add({{"peer", id}, {"name", name}, {"address", to_string(m.what.address())}, {"role", to_string(m.what.role())}},
                          std::uint64_t{1});
              });
    each_here("covey_member_load_ratio", "Utilization from 0 to 1 in steps of 1/15: workers, queue, memory, GPUs.",
              [&](const std::string& id, const std::string& name, const one_member& m) {
                  const covey::mesh::load load = load_of(m);
                  const auto add = [&](const char* of, unsigned level) {
                      out.add({{"peer", id}, {"name", name}, {"resource", of}}, static_cast<double>(level) / 15);
                  };
                  add("workers", load.cores);
                  add("queue", load.queue);
                  add("memory", load.memory);
                  add("gpus", load.gpus);
              });
    const auto each_number = [&](const char* name, const char* help, auto number_of) {
        each_here(name, help, [&](const std::string& id, const std::string& called, const one_member& m) {
            out.add({{"peer", id}, {"name", called}}, static_cast<std::uint64_t>(number_of(m)));
        });
    };
    each_number("covey_member_threads", "Threads that run calls.", [](const one_member& m) { return m.what.threads(); });
    each_number("covey_member_gpus", "GPUs that a member offers.", [](const one_member& m) { return m.what.gpus(); });
    each_number("covey_member_memory_bytes", "Memory that a member offers; 0 if unknown.",
                [](const one_member& m) { return std::uint64_t{m.what.memory_mib()} << 20; });
    each_number("covey_actors", "Named actors on a member.", [](const one_member& m) { return m.actors.size(); });

    for (const auto& [id, m] : m_members) {
        if (m.use && m.is == fate::here) add_usage(out, to_string(id), clean(m.what.name()), m.use->usage);
    }

    out.begin("covey_rdma_reads_total", "counter", "Objects that a member fetched over RDMA.");
    for (const auto& [id, m] : m_members) out.add({{"peer", to_string(id)}}, m.rdma.reads);
    out.begin("covey_rdma_read_bytes_total", "counter", "Bytes that a member fetched over RDMA.");
    for (const auto& [id, m] : m_members) out.add({{"peer", to_string(id)}}, m.rdma.bytes);
    out.begin("covey_rdma_fallbacks_total", "counter", "Large objects that a member fetched without RDMA, by reason.");
    for (const auto& [id, m] : m_members) {
        for (const covey::rdma_fallback& each : m.rdma.fallbacks)
            out.add({{"peer", to_string(id)}, {"reason", clean(each.reason)}}, each.count);
    }

    struct wait {
        std::uint64_t calls = 0;
        std::int64_t longest_ns = 0;
    };
    std::map<std::tuple<std::string, std::string, std::string>, wait> waiting;  // by member, function and reason
    for (const auto& [id, m] : m_members) {
        if (m_why_nobody) break;
        for (const covey::waiting_calls& each : m.waiting) {
            if (is_internal(each.function)) continue;
            wait& sum = waiting[{to_string(id), clean(each.function), name_of(each.why)}];
            sum.calls += each.count;
            sum.longest_ns = std::max(sum.longest_ns, each.longest_ns);
        }
    }
    const auto each_wait = [&](const char* name, const char* help, auto number_of) {
        if (m_why_nobody) return;
        out.begin(name, "gauge", help);
        for (const auto& [what, how] : waiting) {
            const auto& [peer, function, reason] = what;
            out.add({{"peer", peer}, {"function", function}, {"reason", reason}}, number_of(how));
        }
    };
    each_wait("covey_calls_waiting", "Waiting calls per member; a call may count at both its caller and its target.",
              [](const wait& w) { return w.calls; });
    each_wait("covey_calls_waiting_longest_seconds", "Age of the oldest waiting call.",
              [](const wait& w) { return static_cast<double>(w.longest_ns) / 1e9; });

    const auto add_ends = [&](const std::string& function, const covey::call_counts& counts) {
        if (counts.calls() == 0) return;
        out.add({{"function", function}, {"result", "value"}}, counts.values());
        for (const error_count& e : errors_of(counts)) out.add({{"function", function}, {"result", e.what}}, e.n);
    };
    out.begin("covey_calls_total", "counter", "Calls served, by result.");
    for (const auto& [name, f] : m_functions) add_ends(clean(name), f.served);
    out.begin("covey_calls_made_total", "counter", "Call attempts as seen by callers, by result.");
    for (const auto& [name, f] : m_functions) add_ends(clean(name), f.made);
    out.begin("covey_calls_refused_total", "counter", "Calls refused before dispatch, by reason.");
    for (std::size_t i = 1; i < m_refused.size(); ++i) {
        if (m_refused[i] != 0) out.add({{"reason", name_of(static_cast<covey::errc>(i))}}, m_refused[i]);
    }
    out.begin("covey_call_received_bytes_total", "counter", "Bytes of the calls that members have served.");
    for (const auto& [name, f] : m_functions) out.add({{"function", clean(name)}}, f.served.bytes_in);
    out.begin("covey_call_sent_bytes_total", "counter", "Bytes of replies.");
    for (const auto& [name, f] : m_functions) out.add({{"function", clean(name)}}, f.served.bytes_out);
    out.begin("covey_call_duration_seconds", "histogram", "Time from a call's arrival to its reply; the sum is an estimate.");
    for (const auto& [name, f] : m_functions) {
        if (f.served.calls() != 0) add_latency(out, clean(name), f.served.latency);
    }
    std::map<std::uint64_t, metric_source> sources;  // one peer for each process, a live one if possible
    for (const auto& [id, m] : m_members) {
        metric_source& source = sources[m.registered.process];
        const bool is_live = m.is == fate::here && !m_why_nobody;
        if (source.values == nullptr || (is_live && !source.is_live)) source = {out.job, to_string(id), &m.registered, is_live};
    }
    for (const auto& [process, source] : sources) out.registered.push_back(source);
}

}  // namespace peerd
