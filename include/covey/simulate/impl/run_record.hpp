// What a run keeps of its events: fingerprints, faults and warnings in words, and a trace.
#pragma once

#include <covey/call/chrome_trace.hpp>
#include <covey/simulate/impl/job_cluster.hpp>
#include <covey/simulate/impl/report.hpp>

#include <algorithm>
#include <cstdio>
#include <string>
#include <utility>

#include <unistd.h>

namespace covey::sim::detail {

class run_record {
public:
    run_record(const run_request& request, run_pulse& pulse)
        : m_pulse(&pulse), m_keeps_marks(request.keeps_marks), m_is_shown(request.is_shown), m_trace_file(request.trace_file) {}

    /// Times in messages count from here.
    void start_clock(time_point now) noexcept { m_start = now; }

    void add(const traced_event& event, const job_process* process) {
        if (m_is_closed) return;
        if (event.kind == trace_kind::log) return add_log(event, process);
        std::uint64_t& hash = outcome.fingerprint;
        hash = hash_combine(hash, static_cast<std::uint64_t>(event.when.time_since_epoch().count()));
        hash = hash_combine(hash, (std::uint64_t{event.host} << 8) | static_cast<std::uint64_t>(event.kind));
        hash = hash_combine(hash, event.value);
        outcome.contents = hash_combine(outcome.contents, event.contents);
        constexpr std::size_t max_marks = 20'000;
        if (m_keeps_marks && m_start != never && outcome.marks.size() < max_marks)
            outcome.marks.push_back({(event.when - m_start).count(), hash});
    }

    /// Notes a fault or a restart.
    void tell(time_point now, const std::string& words) {
        outcome.story.push_back(show(now, words));
        m_pulse->save_story(outcome);
        add_span(now, words);
    }

    /// Ignores what happens from now on, and writes the trace.
    void close(const job_cluster& cluster) {
        if (std::exchange(m_is_closed, true)) return;
        add_totals(cluster);
        if (m_trace_file.empty()) return;
        static_cast<void>(::truncate(m_trace_file.c_str(), 0) == 0);  // writing reports a failure that matters
        for (const job_process& each : cluster.processes) {
            const std::string running = each.on->on() && each.self != nullptr ? each.running() : "";
            if (!running.empty()) add_span(cluster.sim.now(), concat({each.name(), " still runs ", running}));
        }
        // One list at a time, because all hosts have the same clock and need no offsets.
        append_chrome_trace(m_trace_file, {&m_spans, 1});
        for (const job_process& each : cluster.processes) {
            const span_list spans = each.self != nullptr ? each.self->spans() : span_list();
            if (!spans.spans.empty()) append_chrome_trace(m_trace_file, {&spans, 1});
        }
    }

    run_outcome outcome;

private:
    void add_totals(const job_cluster& cluster) {
        outcome.has_padding = cluster.has_padding;
        outcome.length_ns = m_start != never ? (cluster.sim.now() - m_start).count() : 0;
        std::uint64_t most = 0;
        for (const job_process& each : cluster.processes) {
            outcome.messages += each.messages;
            if (each.messages > most) outcome.busiest_peer = each.name();
            most = std::max(most, each.messages);
            if (each.self == nullptr) continue;
            outcome.retries += each.calls().records().retries.load();
            const covey::detail::names& named = *covey::detail::names::of(each.calls());
            outcome.has_lost_state = outcome.has_lost_state || named.has_lost_state();
            outcome.has_lost_name = outcome.has_lost_name || named.has_lost_name();
        }
    }

    void add_log(const traced_event& event, const job_process* process) {
        if (process == nullptr || m_start == never || event.value < static_cast<std::uint64_t>(log_level::warning)) return;
        const std::string words = concat({process->name(), " warns: ", event.text});
        constexpr std::size_t max_warnings = 8;
        std::string line = show(event.when, words);
        if (outcome.warnings.size() < max_warnings) outcome.warnings.push_back(std::move(line));
        add_span(event.when, words);
    }

    std::string show(time_point now, const std::string& words) const {
        std::string line = concat({"after ", time_text(m_start == never ? duration() : now - m_start), ": ", words});
        return m_is_shown ? print(std::move(line)) : line;
    }

    void add_span(time_point now, const std::string& words) {
        if (m_trace_file.empty() || m_spans.spans.size() == peer_config::spans_ordinary) return;
        call_span& span = m_spans.spans.emplace_back();
        span.kind = span_kind::local;
        span.how = call_counts::value;
        span.context.span = m_spans.spans.size();
        span.begin_ns = now.time_since_epoch().count();
        span.end_ns = span.begin_ns + 1000;
        span.function = words;
    }

    run_pulse* m_pulse;
    bool m_keeps_marks;
    bool m_is_shown;
    bool m_is_closed = false;
    std::string m_trace_file;
    time_point m_start = never;
    span_list m_spans{peer_id{1}, "faults and warnings", {}};
};

}  // namespace covey::sim::detail
