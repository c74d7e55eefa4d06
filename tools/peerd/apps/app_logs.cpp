#include <peerd/apps/app_logs.hpp>

#include <peerd/apps/app_service.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/jobs/log_lines.hpp>
#include <peerd/records/record_changes.hpp>

#include <covey/call/expose.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/util/hex.hpp>

#include <deque>
#include <filesystem>
#include <sstream>

namespace peerd {

namespace {

std::vector<log_piece> read_log_end(const std::filesystem::path& folder) {
    constexpr std::size_t max_bytes = std::size_t{64} << 10;
    constexpr int max_pages = 128;  // more than a log has segments
    std::deque<log_piece> kept;
    std::size_t bytes = 0;
    const auto keep = [&](std::vector<log_piece> pieces) {
        for (log_piece& each : pieces) {
            bytes += kept.emplace_back(std::move(each)).text.size();
            for (; bytes - kept.front().text.size() >= max_bytes; kept.pop_front()) bytes -= kept.front().text.size();
        }
    };
    log_lines lines;
    log_page page;
    for (int i = 0; i < max_pages && (i == 0 || !page.pieces.empty()); ++i) {
        page = read_job_log(folder.parent_path(), folder.filename(), page.next);
        keep(lines.add(page));
    }
    keep(lines.finish(false));
    return {kept.begin(), kept.end()};
}

std::vector<std::filesystem::path> log_folders(const std::filesystem::path& root, const std::string& prefix) {
    std::vector<std::filesystem::path> found;
    std::error_code missing;
    for (const auto& each : std::filesystem::directory_iterator(root, missing)) {
        if (each.path().filename().string().starts_with(prefix)) found.push_back(each.path());
    }
    return found;
}

}  // namespace

void merge_logs(replica_logs& logs, replica_logs more) {
    for (auto& [source, pieces] : more) {
        std::vector<log_piece>& known = logs[source];
        if (known.empty() || (!pieces.empty() && pieces.back().time_ms > known.back().time_ms)) known = std::move(pieces);
    }
}

std::string format_logs(const replica_logs& logs) {
    std::multimap<std::int64_t, std::string> lines;
    for (const auto& [source, pieces] : logs) {
        const std::string slot = source.substr(0, source.find('/')).substr(source.rfind(':') + 1);
        const std::string prefix = slot.starts_with("local") ? "" : "[" + slot + "] ";
        for (const log_piece& piece : pieces) {
            std::istringstream text(piece.text);
            for (std::string line; std::getline(text, line);) lines.emplace(piece.time_ms, prefix + line);
        }
    }
    std::string all;
    for (const auto& each : lines) all.append(each.second).append("\n");
    return all;
}

covey::task<replica_logs> tell_replica_logs(covey::context& ctx, std::string name) {
    const caller who = require_submitter(ctx);
    const job_service& jobs = state_service<job_service>();
    const access_files& access_logs = state_service<app_service>().access_logs();
    const std::string app = who.own(name), prefix = std::string(app_job_prefix) + app + ":";
    check_record_name(app);
    replica_logs logs;
    co_await covey::blocking([&] {
        for (const auto& own : log_folders(log_directory(jobs.options()), prefix))
            logs[who.shown(own.filename() / covey::util::to_hex(jobs.records().id()))] = read_log_end(own);
        if (std::vector<log_piece> access = access_logs.read_end(app); !access.empty())
            logs[who.shown(prefix + "access/" + covey::util::to_hex(jobs.records().id()))] = std::move(access);
        for (const auto& replica : log_folders(jobs.options().directory + "/kept-logs", prefix)) {
            for (const auto& copy : log_folders(replica, "")) logs[who.shown(replica.filename() / copy.filename())] = read_log_end(copy);
        }
    });
    co_return logs;
}

}  // namespace peerd

template struct covey::expose<peerd::tell_replica_logs>;
