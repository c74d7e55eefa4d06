#include <peerd/jobs/kept_logs.hpp>

#include <peerd/jobs/job_service.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/util/hex.hpp>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <mutex>

namespace peerd {

covey::task<void> keep_log_segment(covey::context& ctx, std::string id, daemon_id source, std::uint64_t segment, std::string bytes);

namespace {

using namespace std::chrono_literals;

constexpr std::uintmax_t kept_log_bytes_max = std::uintmax_t{1} << 30;
constexpr std::size_t kept_log_jobs_max = 1000;
constexpr std::size_t kept_log_answer_bytes = std::size_t{4} << 20;

using timed_paths = std::multimap<std::filesystem::file_time_type, std::filesystem::path, std::greater<>>;

/// Returns the entries of a folder, the newest first.
timed_paths newest_entries(const std::filesystem::path& folder) {
    timed_paths entries;
    std::error_code missing;
    for (const auto& each : std::filesystem::directory_iterator(folder, missing))
        entries.emplace(each.last_write_time(missing), each.path());
    return entries;
}

std::filesystem::path kept_logs_root(const job_service& service) { return service.options().directory + "/kept-logs"; }

/// Of a peer.
struct kept_log_writer {
    std::mutex one_at_a_time;
    std::chrono::milliseconds next_pruning{};

    void store(const std::filesystem::path& root, const std::filesystem::path& folder, std::uint64_t segment, const std::string& bytes);
};

void remove_oldest_kept_logs(const std::filesystem::path& root) {
    std::uintmax_t bytes = 0;
    std::size_t jobs = 0;
    for (const auto& [time, job] : newest_entries(root)) {
        for (const auto& each : std::filesystem::recursive_directory_iterator(job)) bytes += each.is_regular_file() ? each.file_size() : 0;
        if (++jobs > kept_log_jobs_max || bytes > kept_log_bytes_max) std::filesystem::remove_all(job);
    }
}

void kept_log_writer::store(const std::filesystem::path& root, const std::filesystem::path& folder, std::uint64_t segment,
                            const std::string& bytes) {
    const std::lock_guard lock(one_at_a_time);
    if (steady_ms() >= next_pruning) {
        remove_oldest_kept_logs(root);
        next_pruning = steady_ms() + 10s;
    }
    std::filesystem::create_directories(folder);
    const std::filesystem::path arriving = root.string() + ".part";
    std::ofstream file(arriving, std::ios::binary);
    if (!(file << bytes).flush()) throw std::runtime_error("cannot write " + arriving.string());
    std::filesystem::rename(arriving, folder / std::to_string(segment));
}

/// Prefers the leader, which has just answered.
covey::peer_id keeper_of_logs(const record_store& records) {
    covey::peer_id keeper;
    for (const covey::member& m : records.daemons()) {
        if (!m.label(worker_label) && (!keeper || m.id() == records.status().leader)) keeper = m.id();
    }
    if (!keeper) throw std::runtime_error("no other daemon answers");
    return keeper;
}

covey::task<void> send_log_segments(job_service& service) {
    const std::chrono::milliseconds give_up = steady_ms() + 10s;
    const timed_paths jobs = newest_entries(log_directory(service.options()));
    for (const auto& job : jobs) {
        const std::string id = job.second.filename();
        const timed_paths segments = newest_entries(job.second);
        // The oldest first, because a reader never goes back.
        std::map<std::uint64_t, std::filesystem::path> in_order;
        for (const auto& each : segments) in_order[std::strtoull(each.second.filename().c_str(), nullptr, 10)] = each.second;
        if (in_order.empty()) in_order[0] = "/dev/null";  // tells readers that no output was lost
        for (const auto& each : in_order) {
            std::ifstream file(each.second, std::ios::binary);
            const std::string bytes(std::istreambuf_iterator<char>(file), {});
            const covey::duration left = std::max<covey::duration>(give_up - steady_ms(), 1ms);
            const covey::call_options to_keeper = covey::on(keeper_of_logs(service.records()), {.deadline = left});
            co_await covey::remote(to_keeper, keep_log_segment, id, service.records().id(), each.first, bytes);
        }
    }
}

}  // namespace

covey::task<void> hand_over_logs(job_service& service) {
    try {
        co_await send_log_segments(service);
    } catch (const std::exception& e) {
        std::fprintf(stderr, "peerd: the logs of some jobs stay on this worker only: %s\n", e.what());
    }
}

covey::task<void> keep_log_segment(covey::context& ctx, std::string id, daemon_id source, std::uint64_t segment, std::string bytes) {
    const std::filesystem::path root = kept_logs_root(for_daemon<job_service>(ctx));
    kept_log_writer& writer = *peer_services().get<kept_log_writer>();
    check_job_id(id);
    const auto store = [&] { writer.store(root, root / id / covey::util::to_hex(source), segment, bytes); };
    co_await covey::blocking(store);
}

covey::task<std::map<daemon_id, log_page>> tell_kept_logs(covey::context& ctx, std::string id, std::map<daemon_id, log_cursor> from) {
    const std::filesystem::path root = kept_logs_root(for_deployer<job_service>(ctx));
    check_job_id(id);
    std::map<daemon_id, log_page> pages;
    const auto read = [&] {
        std::size_t bytes = 0;
        for (const auto& [time, folder] : newest_entries(root / id)) {
            const daemon_id source = std::strtoull(folder.filename().c_str(), nullptr, 16);
            const bool is_new_to_reader = !from.contains(source);
            log_page page = read_job_log(folder.parent_path(), folder.filename(), from[source]);
            for (const log_piece& piece : page.pieces) bytes += piece.text.size();
            if (is_new_to_reader || !page.pieces.empty()) pages[source] = std::move(page);
            if (bytes >= kept_log_answer_bytes) break;
        }
    };
    co_await covey::blocking(read);
    co_return pages;
}

}  // namespace peerd

template struct covey::expose<peerd::keep_log_segment>;
template struct covey::expose<peerd::tell_kept_logs>;
