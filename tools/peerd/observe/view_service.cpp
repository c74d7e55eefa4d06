#include <peerd/observe/view_service.hpp>

#include <peerd/jobs/job_agent.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/jobs/log_lines.hpp>
#include <peerd/launch/job_monitor.hpp>
#include <peerd/observe/job_picture.hpp>

#include <covey/call/expose.hpp>
#include <covey/core/metrics.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/util/hex.hpp>

#include <deque>
#include <filesystem>

namespace peerd {

namespace {

/// Returns one piece for each line, without its line break.
std::vector<log_piece> read_last_lines(const std::filesystem::path& folder, std::uint64_t min_segment) {
    constexpr std::ptrdiff_t max_pages = 72;  // all segments of a job that is no array
    std::deque<log_piece> kept;
    const auto keep = [&kept](const std::vector<log_piece>& pieces) {
        for (const log_piece& each : pieces) {
            for (std::string_view rest = each.text; !rest.empty();) {
                const std::size_t end = std::min(rest.find('\n'), rest.size());
                kept.push_back(
                    {each.time_ms, each.peer, each.is_error, std::string(rest.substr(0, std::min(end, job_monitor::max_line_bytes)))});
                if (kept.size() > job_picture::max_log_lines) kept.pop_front();
                rest.remove_prefix(std::min(end + 1, rest.size()));
            }
        }
    };
    log_lines lines(min_segment);
    log_page page;
    if (const std::vector<std::uint64_t> segments = log_segments(folder); std::ssize(segments) > max_pages)
        page.next = {*(segments.end() - max_pages), 0};
    for (std::ptrdiff_t i = 0; i < max_pages && (i == 0 || !page.pieces.empty()); ++i) {
        page = read_job_log(folder.parent_path(), folder.filename(), page.next);
        keep(lines.add(page));
    }
    keep(lines.finish(false));
    return {kept.begin(), kept.end()};
}

}  // namespace

reservations reservations_of(const std::vector<job_record>& jobs) {
    reservations reserved;
    for (const job_record& job : jobs) {
        if (job.phase != job_phase::running) continue;
        for (const job_share& share : job.shares) {
            job_resources& sum = reserved[share.daemon];
            for (const auto amount : {&job_resources::cpus, &job_resources::gpus, &job_resources::memory_mib})
                sum.*amount += job.spec.needs.*amount * share.count;
            for (const auto& [name, count] : job.spec.needs.custom) sum.custom[name] += count * share.count;
        }
    }
    return reserved;
}

job_resources tell_capacity(covey::context&) {
    host_report report = state_service<job_agent>().runner.report();
    report.capacity.gpus = static_cast<std::uint32_t>(report.gpus.size());
    return report.capacity;
}

covey::task<reservations> tell_reservations(covey::context&) {
    co_return reservations_of(co_await state_service<job_service>().list(false));
}

covey::metrics::snapshot tell_app_metrics(covey::context& ctx) {
    const caller who = require_submitter(ctx);
    covey::metrics::snapshot all = covey::metrics::collect();
    covey::metrics::snapshot own{all.process, 0, {}};
    for (covey::metrics::family& family : all.families) {
        if (!family.name.starts_with("covey_app_")) continue;
        for (covey::metrics::sample& series : std::exchange(family.samples, {})) {
            const auto app = std::ranges::find_if(series.labels, [](const auto& label) { return label.first == "app"; });
            if (app == series.labels.end() || !who.owns(app->second)) continue;
            app->second = who.shown(app->second);
            family.samples.push_back(std::move(series));
        }
        if (!family.samples.empty()) own.families.push_back(std::move(family));
    }
    return own;
}

covey::task<replica_logs> tell_job_log_end(covey::context& ctx, std::string id, std::uint64_t min_segment) {
    constexpr std::size_t max_copies = 16;
    id = require_submitter(ctx).own(id);
    check_job_id(id);
    const job_service& jobs = state_service<job_service>();
    replica_logs logs;
    co_await covey::blocking([&] {
        std::error_code missing;
        if (const std::filesystem::path own = log_directory(jobs.options()) + "/" + id; std::filesystem::exists(own, missing))
            logs[covey::util::to_hex(jobs.records().id())] = read_last_lines(own, min_segment);
        for (const auto& copy : std::filesystem::directory_iterator(jobs.options().directory + "/kept-logs/" + id, missing)) {
            if (logs.size() > max_copies) break;
            logs[copy.path().filename()] = read_last_lines(copy.path(), min_segment);
        }
    });
    co_return logs;
}

}  // namespace peerd

template struct covey::expose<peerd::tell_capacity>;
template struct covey::expose<peerd::tell_reservations>;
template struct covey::expose<peerd::tell_app_metrics>;
template struct covey::expose<peerd::tell_job_log_end>;
