#include <tune/checkpoint_collector.hpp>

#include <covey/call/remote.hpp>
#include <covey/net/certificate.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/scope.hpp>
#include <covey/tune/detail/program_hooks.hpp>
#include <covey/tune/detail/study_folder.hpp>
#include <covey/util/files.hpp>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <fstream>

namespace covey_tune {

namespace fs = std::filesystem;
using covey::task;
using covey::tune::detail::beside;
using covey::tune::detail::copy_of;
using covey::tune::detail::saved_model;

/// What one host has of a trial.
struct checkpoint_listing {
    saved_model model;
    std::vector<std::string> files;  ///< relative to the trial's folder
};

namespace {

constexpr std::size_t piece_size = std::size_t{4} << 20;

void require_member(const covey::context& call) {
    if (call.caller() != call.self() && call.caller_role() != covey::net::link_role::peer)
        throw covey::error(covey::errc::auth_failed, "only a member may read checkpoints");
}

/// A model with another result is that of another attempt.
std::optional<saved_model> model_in(const fs::path& folder, double result) {
    std::optional<saved_model> found = covey::tune::detail::read_saved_model(folder);
    return found && found->result.value_or(result) == result ? found : std::nullopt;
}

std::optional<checkpoint_listing> list_in(const fs::path& folder, double result) {
    const std::optional<saved_model> model = model_in(folder, result);
    if (!model) return std::nullopt;
    checkpoint_listing found{*model, {}};
    if (!fs::is_directory(folder / model->path)) found.files.push_back(model->path);
    if (!found.files.empty()) return found;
    for (const fs::directory_entry& each : fs::recursive_directory_iterator(folder / model->path)) {
        if (each.is_regular_file()) found.files.push_back(each.path().lexically_relative(folder).string());
    }
    return found;
}

}  // namespace

// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): a context outlives its call
task<std::optional<checkpoint_listing>> list_best(covey::context& call, std::string folder, double result) {
    require_member(call);
    co_return co_await covey::blocking([&] { return list_in(folder, result); });
}

// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): a context outlives its call
task<std::string> read_piece(covey::context& call, std::string file, std::int64_t offset) {
    require_member(call);
    co_return co_await covey::blocking([&] {
        std::ifstream in(file, std::ios::binary);
        std::string piece(piece_size, '\0');
        if (!in.seekg(offset) || in.read(piece.data(), std::ssize(piece)).bad()) throw std::runtime_error("cannot read " + file);
        piece.resize(static_cast<std::size_t>(in.gcount()));
        return piece;
    });
}

namespace {

task<void> copy_file_from(covey::peer_id host, std::string source, fs::path target) {
    std::optional<covey::util::replacement> copy;
    std::string piece;
    const auto write = [&] {
        if (!copy) fs::create_directories(target.parent_path());
        if (!copy) copy.emplace(target.string());
        copy->write(piece);
        if (piece.size() < piece_size) copy->commit();
    };
    for (std::int64_t offset = 0; offset == 0 || piece.size() == piece_size; offset += std::int64_t{piece_size}) {
        piece = co_await covey::remote(covey::on(host), covey::fn<read_piece>, source, offset);
        co_await covey::blocking(write);
    }
}

/// Deletes what `fetch_best` has copied from a trial's folder. Blocks.
void remove_copy(const std::string& folder) {
    std::error_code ignored;
    // The history goes first, so that a part of the copy never counts.
    for (const char* const suffix : {".history", ".best", ""}) fs::remove_all(beside(copy_of(folder), suffix), ignored);
}

task<void> copy_checkpoint(covey::peer_id host, const checkpoint_listing* found, std::string source, fs::path target) {
    co_await covey::blocking([&source] { remove_copy(source); });
    for (const std::string& each : found->files) {
        const fs::path name(each);
        if (name.is_absolute() || std::find(name.begin(), name.end(), "..") != name.end())
            throw std::runtime_error("the checkpoint is not within its trial's folder");
        co_await copy_file_from(host, (source / name).string(), target / name);
    }
    co_await covey::blocking([&] { covey::tune::detail::write_saved_model(target, found->model); });
}

/// As `find_best`, but first copies the checkpoint here if only another host has it.
task<std::optional<best_checkpoint>> fetch_best(covey::peer* self, const covey::tune::trial_record* trial) {
    const auto find = [&] { return find_best(*trial); };
    std::optional<best_checkpoint> best = co_await covey::blocking(find);
    std::vector<covey::peer_id> hosts;
    for (const covey::member& each : self->members()) {
        if (each.id() != self->id()) hosts.push_back(each.id());
    }
    for (const covey::peer_id host : hosts) {
        if (best) break;
        try {
            const auto found = co_await covey::remote(covey::on(host), covey::fn<list_best>, trial->folder, trial->value());
            if (!found) continue;
            co_await copy_checkpoint(host, &*found, trial->folder, copy_of(trial->folder));
            best = co_await covey::blocking(find);
        } catch (const std::exception& e) {
            std::fprintf(stderr, "covey-tune: cannot get the best checkpoint in %s: %s\n", trial->folder.c_str(), e.what());
        }
    }
    co_return best;
}

}  // namespace

std::optional<best_checkpoint> find_best(const covey::tune::trial_record& trial) {
    if (trial.folder.empty()) return std::nullopt;
    for (const fs::path& holder : {fs::path(trial.folder), copy_of(trial.folder)}) {
        if (const auto found = model_in(holder, trial.value())) return best_checkpoint{(holder / found->path).string(), found->value};
    }
    return std::nullopt;
}

bool link_best(const std::string& folder, const best_checkpoint& best) {
    const fs::path link = fs::canonical(folder) / "best";
    // Loaders such as those of Keras and XGBoost choose the format by the extension.
    covey::tune::detail::set_link(beside(link, fs::path(best.path).extension().c_str()), best.path);
    return covey::tune::detail::set_link(link, best.path);
}

using covey::tune::trial_record;

std::vector<trial_record> winners_of(const covey::tune::results& found) {
    std::vector<trial_record> front = found.pareto_front();
    if (found.directions().size() == 1 && !front.empty()) front.resize(1);
    return front;
}

covey::task<covey::tune::results> checkpoint_collector::run() {
    if (m_study->what.spec().checkpoints.empty()) co_return co_await covey::tune::run(m_study->how, m_study->what);
    const auto observer = [this](const trial_record& ended) { add_result(ended); };
    covey::task<covey::tune::results> running = covey::tune::detail::run_observed(m_study->how, m_study->what, observer);
    covey::tune::results found;
    std::exception_ptr failure;
    covey::scope background(co_await covey::get_context());
    background.spawn(follow());
    try {
        found = co_await std::move(running);
    } catch (...) {
        failure = std::current_exception();
    }
    background.request_stop();
    co_await background.join();
    if (failure != nullptr) std::rethrow_exception(failure);
    co_return found;
}

covey::task<checkpoints_by_trial> checkpoint_collector::finish(const covey::tune::results* found) {
    const std::vector<trial_record> winners = winners_of(*found);
    checkpoints_by_trial here = co_await collect(&winners);
    for (const trial_record& each : winners) {
        if (here.contains(each.number)) continue;
        std::fprintf(stderr,
                     "covey-tune: the checkpoint of trial %zu is missing: none is known to be its best, or its host is not in this run\n",
                     each.number);
    }
    co_return here;
}

void checkpoint_collector::add_result(const trial_record& ended) {
    const auto& given = m_study->how.objectives.directions();
    std::vector<covey::tune::direction> directions(given.begin(), given.end());
    const std::lock_guard lock(m_mutex);
    m_leaders.push_back(ended);
    std::sort(m_leaders.begin(), m_leaders.end(), [](const trial_record& a, const trial_record& b) { return a.number < b.number; });
    m_leaders = winners_of(covey::tune::results(std::move(directions), m_leaders));
    for (const trial_record& each : m_leaders) m_has_changed = m_has_changed || each.number == ended.number;
}

std::vector<trial_record> checkpoint_collector::take_changed_leaders() {
    const std::lock_guard lock(m_mutex);
    return std::exchange(m_has_changed, false) ? m_leaders : std::vector<trial_record>();
}

covey::task<void> checkpoint_collector::follow() {
    while (true) {
        try {
            co_await covey::schedule_after(std::chrono::milliseconds(100));
            const std::vector<trial_record> leaders = take_changed_leaders();
            for (const trial_record& each : leaders) m_copied[each.number] = each.folder;
            if (!leaders.empty()) static_cast<void>(co_await collect(&leaders));
        } catch (const covey::stopped&) {
            break;
        } catch (const std::exception& e) {
            std::fprintf(stderr, "covey-tune: checkpoints are copied only when the study ends: %s\n", e.what());
            break;
        }
    }
}

covey::task<checkpoints_by_trial> checkpoint_collector::collect(const std::vector<trial_record>* leaders) {
    checkpoints_by_trial here;
    for (const trial_record& each : *leaders) {
        const std::optional<best_checkpoint> best = co_await fetch_best(m_self, &each);
        if (best) here.emplace(each.number, *best);
    }
    const auto remove_beaten = [&] {
        for (const auto& each : m_copied) {
            if (!here.contains(each.first)) remove_copy(each.second);
        }
        std::erase_if(m_copied, [&here](const auto& each) { return !here.contains(each.first); });
    };
    if (here.size() == leaders->size()) co_await covey::blocking(remove_beaten);
    co_return here;
}

}  // namespace covey_tune
