#include <peerd/jobs/job_files.hpp>

#include <peerd/common/failure.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/jobs/job_scheduler.hpp>
#include <peerd/jobs/job_service.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/channel.hpp>
#include <covey/task/scope.hpp>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <set>
#include <sstream>

namespace peerd {

/// Returns nothing if this daemon lacks the file.
covey::task<std::optional<std::uint64_t>> size_of_job_file(covey::context& ctx, std::string hash) {
    program_store& store = for_daemon_or_deployer<job_files>(ctx).store();
    co_return co_await covey::blocking([&]() -> std::optional<std::uint64_t> {
        const std::optional<std::string> path = store.find(hash);
        if (!path) return std::nullopt;
        return std::filesystem::file_size(*path);
    });
}

covey::stream<std::string> read_job_file(covey::context& ctx, std::string hash) {
    program_store& store = for_daemon_or_deployer<job_files>(ctx).store();
    std::ifstream file(store.peek(hash).value_or(""), std::ios::binary);
    while (file) {
        std::string piece(std::size_t{64} << 10, '\0');
        file.read(piece.data(), static_cast<std::streamsize>(piece.size()));
        piece.resize(static_cast<std::size_t>(file.gcount()));
        co_yield std::move(piece);
    }
}

covey::task<void> keep_job_files(covey::context& ctx, std::vector<std::string> hashes) {
    co_await for_daemon<job_files>(ctx).fetch(std::move(hashes));
}

covey::task<bool> copy_job_file(program_store& store, covey::peer_id from, const std::string& hash) {
    using namespace std::chrono_literals;
    try {
        const std::optional<std::uint64_t> bytes = co_await covey::remote(covey::on(from, {.deadline = 30s}), size_of_job_file, hash);
        if (!bytes) co_return false;
        program_store::arrival arriving = store.receive(hash, *bytes);
        covey::stream<std::string> pieces = covey::remote_stream(covey::on(from), read_job_file, hash);
        co_await keep_pieces(arriving, pieces);
        co_return true;
    } catch (const covey::error&) {
        co_return false;
    } catch (const std::exception& e) {
        if (!is_from_callee(e)) throw;
        co_return false;
    }
}

namespace {

using namespace std::chrono_literals;

/// Sends an empty text for success, and otherwise the reason.
covey::task<void> ask_to_keep(covey::member voter, const std::vector<std::string>& hashes, covey::channel<std::string>& answers) {
    std::string failure;
    try {
        co_await covey::remote(covey::on(voter.id()), keep_job_files, hashes);
    } catch (const std::exception& e) {
        failure = voter.name() + ": " + words_of(e);
    }
    answers.try_send(std::move(failure));
}

/// Returns an empty text once a majority has the files.
covey::task<std::string> copy_to_majority(record_store& records, const std::vector<std::string>& hashes) {
    const std::vector<daemon_id> voters = records.status().voters;
    std::vector<covey::member> asked = records.daemons();
    std::erase_if(asked, [&](const covey::member& m) { return std::count(voters.begin(), voters.end(), daemon_id_of(m)) == 0; });
    covey::channel<std::string> answers(asked.size());
    covey::scope calls;
    for (const covey::member& voter : asked) calls.spawn(ask_to_keep(voter, hashes, answers));
    std::string failure = "too few of them answer";
    std::size_t copies = 0;
    try {
        for (std::size_t i = 0; i < asked.size() && 2 * copies <= voters.size(); ++i) {
            const std::optional<std::string> answer = co_await answers.receive();
            if (answer.value_or("").empty()) {
                ++copies;
            } else {
                failure = answer.value_or("");
            }
        }
    } catch (const covey::stopped&) {
        // The calls are joined first, and the caller's next await throws.
    }
    calls.request_stop();  // the remaining voter fetches the files when it sees the record
    co_await calls.join();
    if (2 * copies > voters.size()) failure.clear();
    co_return failure;
}

/// Returns the files that this daemon's copy of the records refers to. Blocks.
std::set<std::string> pinned_files(const record_store& records) {
    record_map referring = records.local_copy(active_jobs_prefix);
    referring.merge(records.local_copy(pinned_files_prefix));
    return files_of(referring);
}

}  // namespace

std::set<std::string> files_of(const record_map& records) {
    std::set<std::string> hashes;
    record_map active;
    for (const auto& [key, stored] : records) {
        if (key.starts_with(active_jobs_prefix)) active.emplace(key, stored);
        if (!key.starts_with(pinned_files_prefix)) continue;
        std::istringstream words(stored.value);
        for (std::string hash; words >> hash;) hashes.insert(hash);
    }
    for (const job_record& job : decode_jobs(active)) hashes.insert_range(files_of(job.spec));
    return hashes;
}

std::vector<std::string> files_of(const job_spec& spec) {
    std::vector<std::string> hashes = spec.blobs;
    hashes.push_back(spec.program);
    return hashes;
}

job_files::job_files(record_store& records, program_store& store) : m_records(records), m_store(store) { store.pin(pinned_files(records)); }

covey::task<void> job_files::fetch(std::vector<std::string> hashes) {
    co_await covey::blocking([&] { std::erase_if(hashes, [&](const std::string& hash) { return m_store.find(hash).has_value(); }); });
    std::vector<covey::member> sources = m_records.daemons();
    std::erase_if(sources, [&](const covey::member& m) { return daemon_id_of(m) == m_records.id(); });
    std::partition(sources.begin(), sources.end(), [](const covey::member& m) { return m.state() == covey::member_state::alive; });
    for (const std::string& hash : hashes) {
        bool is_here = false;
        for (std::size_t i = 0; i < sources.size() && !is_here; ++i) {
            is_here = co_await copy_job_file(m_store, sources[i].id(), hash);
            if (is_here) std::swap(sources[0], sources[i]);
        }
        if (!is_here)
            throw covey::error(covey::errc::unreachable,
                               "no daemon in reach has the job's file " + hash + "; `peerd submit --resume` sends it again");
    }
}

covey::task<void> job_files::replicate(std::vector<std::string> hashes) {
    co_await m_records.create_if_first();
    std::string failure;
    for (int attempt = 0; attempt < 3; ++attempt) {
        co_await m_records.execute(record_request());  // it waits for a leader, and so for the current voters
        failure = co_await copy_to_majority(m_records, hashes);
        if (failure.empty()) co_return;
        co_await covey::schedule_after(500ms);
    }
    throw std::runtime_error("cannot copy the program to a majority of the daemons that keep the records: " + failure);
}

covey::task<void> job_files::keep() {
    std::vector<std::string> missing;
    co_await covey::blocking([&] {
        const std::vector<daemon_id> voters = m_records.status().voters;
        std::set<std::string> hashes;
        if (std::count(voters.begin(), voters.end(), m_records.id()) != 0) hashes = pinned_files(m_records);
        for (const std::string& hash : hashes) {
            if (is_hash(hash) && !std::filesystem::exists(std::filesystem::path(m_store.directory()) / hash)) missing.push_back(hash);
        }
        m_store.pin(std::move(hashes));
    });
    for (const std::string& hash : missing) {
        try {
            co_await fetch(std::vector<std::string>(1, hash));
        } catch (const covey::error&) {
            // The daemons that have it may return.
        }
    }
}

covey::task<void> job_files::fetch_for_launch(std::vector<std::string> hashes) {
    for (int attempts_left = 30;; --attempts_left) {
        try {
            co_await fetch(hashes);
            co_return;
        } catch (const covey::error&) {
            if (attempts_left == 0) throw;
        }
        co_await covey::schedule_after(1s);
    }
}

}  // namespace peerd

template struct covey::expose<peerd::size_of_job_file>;
template struct covey::expose<peerd::read_job_file>;
template struct covey::expose<peerd::keep_job_files>;
