#include <peerd/jobs/kept_logs.hpp>

#include <peerd/common/disk_space.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/jobs/job_service.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/hash.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/util/files.hpp>
#include <covey/util/hex.hpp>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <mutex>
#include <ranges>
#include <sstream>

namespace peerd {

covey::task<void> keep_log_segment(covey::context& ctx, std::string id, daemon_id source, std::uint64_t segment, std::string bytes,
                                   std::uint32_t count);

namespace {

using namespace std::chrono_literals;

constexpr std::uintmax_t kept_log_bytes_max = std::uintmax_t{1} << 30;
constexpr std::size_t kept_log_jobs_max = 1000;
/// Of one job from one daemon. The first segments cover its first start. @{
constexpr std::size_t kept_first_segments = 8;
constexpr std::size_t kept_segments_max = 72;
constexpr std::uintmax_t kept_job_bytes_max = std::uintmax_t{18} << 20;
/// @}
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

void remove_oldest_kept_logs(const std::filesystem::path& root) {
    std::uintmax_t bytes = 0;
    std::size_t jobs = 0;
    for (const auto& [time, job] : newest_entries(root)) {
        for (const auto& each : std::filesystem::recursive_directory_iterator(job)) bytes += each.is_regular_file() ? each.file_size() : 0;
        if (++jobs > kept_log_jobs_max || bytes > kept_log_bytes_max) std::filesystem::remove_all(job);
    }
}

/// Of a peer.
struct kept_log_writer {
    std::mutex one_at_a_time;
    std::chrono::milliseconds next_pruning{};

    void store(const std::filesystem::path& root, const std::filesystem::path& folder, std::uint64_t segment, const std::string& bytes,
               std::size_t count) {
        const std::lock_guard lock(one_at_a_time);
        if (steady_ms() >= next_pruning) {
            remove_oldest_kept_logs(root);
            next_pruning = steady_ms() + 10s;
        }
        if (!has_room_for_log(root, bytes.size())) throw_failure(failure_code::overloaded, "no space in " + root.string());
        std::filesystem::create_directories(folder);
        const std::filesystem::path arriving = root.string() + ".part";
        std::ofstream file(arriving, std::ios::binary);
        if (!(file << bytes).flush() || !covey::util::sync_path(arriving)) {
            std::filesystem::remove(arriving);
            throw std::runtime_error("cannot write " + arriving.string());
        }
        std::filesystem::rename(arriving, folder / std::to_string(segment));
        for (const std::filesystem::path& each : {folder, folder.parent_path(), root, root.parent_path()}) {
            if (!covey::util::sync_path(each)) throw std::runtime_error("cannot write to " + each.string());
        }
        // The log of an array is larger, and `count` is the number of its segments.
        const std::size_t own = kept_first_segments + count;
        trim_log(folder, std::max(kept_segments_max, own),
                 count > kept_first_segments ? std::max(kept_job_bytes_max, std::uintmax_t{own} << 21) : kept_job_bytes_max,
                 kept_first_segments);
    }
};

/// Returns the two best. The order depends on the job, so that its copies stay together and those of all jobs spread.
std::vector<covey::peer_id> keepers_of_log(const record_store& records, const std::string& id) {
    std::map<std::pair<bool, std::uint64_t>, covey::peer_id> ranked;
    for (const covey::member& m : records.daemons()) {
        if (m.label(worker_label) || daemon_id_of(m) == records.id()) continue;
        ranked[{m.state() != covey::member_state::alive, covey::hash_combine(covey::fnv1a(id), daemon_id_of(m))}] = m.id();
    }
    return ranked | std::views::values | std::views::take(2) | std::ranges::to<std::vector>();
}

/// The oldest first, because a reader never goes back.
covey::task<void> send_log_to(covey::peer_id keeper, job_service& service, const std::string& id, std::uint64_t first,
                              std::chrono::milliseconds give_up) {
    const std::string folder = log_directory(service.options()) + "/" + id;
    std::vector<std::uint64_t> segments = log_segments(folder);
    if (segments.empty()) segments.push_back(0);  // tells readers that no output was lost
    for (const std::uint64_t segment : segments) {
        if (segment < first) continue;
        const std::string bytes = co_await covey::blocking([&] {
            std::ostringstream all;
            all << std::ifstream(folder + "/" + std::to_string(segment), std::ios::binary).rdbuf();
            return std::move(all).str();
        });
        const covey::duration left = std::max<covey::duration>(give_up - steady_ms(), 1ms);
        co_await covey::remote(covey::on(keeper, {.deadline = left}), keep_log_segment, id, service.records().id(), segment, bytes,
                               static_cast<std::uint32_t>(segments.size()));
    }
}

/// Returns why no keeper took it, or an empty text. The first keeper gets half of the time.
covey::task<std::string> send_log(job_service& service, const std::string& id, std::uint64_t first, std::chrono::milliseconds give_up) {
    const std::vector<covey::peer_id> keepers = keepers_of_log(service.records(), id);
    std::string failure = "no other daemon answers";
    for (std::size_t i = 0; i < keepers.size(); ++i) {
        try {
            const std::chrono::milliseconds spared = i + 1 < keepers.size() ? (give_up - steady_ms()) / 2 : 0ms;
            co_await send_log_to(keepers[i], service, id, first, give_up - spared);
            co_return "";
        } catch (const std::exception& e) {
            failure = e.what();
        }
    }
    co_return failure;
}

}  // namespace

covey::task<void> copy_job_log(job_service& service, std::string id, std::uint64_t first) {
    if (keepers_of_log(service.records(), id).empty()) co_return;
    const std::string failure = co_await send_log(service, id, first, steady_ms() + 3s);
    if (!failure.empty()) std::fprintf(stderr, "job %s: its log stays on this daemon only: %s\n", id.c_str(), failure.c_str());
}

covey::task<void> hand_over_logs(job_service& service) {
    const std::chrono::milliseconds give_up = steady_ms() + 10s;
    const timed_paths jobs = newest_entries(log_directory(service.options()));
    for (const auto& job : jobs) {
        const std::string id = job.second.filename();
        const std::string failure = co_await send_log(service, id, 0, give_up);
        if (failure.empty()) continue;
        std::fprintf(stderr, "peerd: the logs of some jobs stay on this worker only: %s\n", failure.c_str());
        break;
    }
}

covey::task<void> keep_log_segment(covey::context& ctx, std::string id, daemon_id source, std::uint64_t segment, std::string bytes,
                                   std::uint32_t count) {
    const std::filesystem::path root = kept_log_directory(for_daemon<job_service>(ctx).options());
    kept_log_writer& writer = *peer_services().get<kept_log_writer>();
    check_job_id(id);
    co_await covey::blocking([&] { writer.store(root, root / id / covey::util::to_hex(source), segment, bytes, count); });
}

covey::task<std::map<daemon_id, log_page>> tell_kept_logs(covey::context& ctx, std::string id, std::map<daemon_id, log_cursor> from) {
    const std::filesystem::path root = kept_log_directory(for_submitter<job_service>(ctx).options());
    id = caller_of(ctx).own(id);
    check_job_id(id);
    std::map<daemon_id, log_page> pages;
    co_await covey::blocking([&] {
        std::size_t bytes = 0;
        for (const auto& [time, folder] : newest_entries(root / id)) {
            const daemon_id source = std::strtoull(folder.filename().c_str(), nullptr, 16);
            const bool is_new_to_reader = !from.contains(source);
            log_page page = read_job_log(folder.parent_path(), folder.filename(), from[source]);
            for (const log_piece& piece : page.pieces) bytes += piece.text.size();
            if (is_new_to_reader || !page.pieces.empty()) pages[source] = std::move(page);
            if (bytes >= kept_log_answer_bytes) break;
        }
    });
    co_return pages;
}

}  // namespace peerd

template struct covey::expose<peerd::keep_log_segment>;
template struct covey::expose<peerd::tell_kept_logs>;
