#pragma once

#include <covey/call/service_host.hpp>
#include <covey/tune/detail/study_folder.hpp>
#include <covey/tune/impl/coordinator.hpp>
#include <covey/tune/impl/errors.hpp>

#include <cstdlib>
#include <filesystem>

namespace covey::tune::detail {

namespace {

/// Returns the path of a new directory, which is removed with the last copy.
std::shared_ptr<const std::string> make_temporary_directory() {
    std::string path = std::filesystem::temp_directory_path() / "covey-tune-XXXXXX";
    if (::mkdtemp(path.data()) == nullptr) throw study_error("tune: cannot create " + path + "; set `study` or `checkpoints`");
    return {new std::string(std::move(path)), [](const std::string* made) {
                std::error_code ignored;
                std::filesystem::remove_all(*made, ignored);
                delete made;
            }};
}

job_start this_job() {
    const auto variable = [](const char* name) {
        const char* const value = std::getenv(name);
        return std::string(value != nullptr ? value : "");
    };
    const std::string id = variable("COVEY_JOB_ID");
    return id.empty() ? job_start() : job_start{id + " " + variable("COVEY_JOB_INSTANCE"), variable("COVEY_JOB_TOKEN")};
}

}  // namespace

coordinator::coordinator(const options& how, std::uint64_t id, run_description run)
    : m_directions(how.objectives.directions().begin(), how.objectives.directions().end()),
      m_path(how.study),
      m_preamble(run.preamble != nullptr ? run.preamble : std::make_shared<const std::string>()),
      m_has_file(!how.study.empty()) {
    run.started_by = this_job();
    stored_study contents{util::to_hex(id), how.checkpoints.empty() ? "" : storage::store::open(how.checkpoints).location(), m_directions};
    if (m_has_file) m_database.emplace(m_path, contents, [&](const stored_study& found) { return explain_refusal(found, how, run); });
    if (m_has_file || !contents.checkpoints.empty()) m_checkpoints = checkpoint_location(m_path, contents);
    m_id = contents.id;
    m_is_resumed = contents.id != util::to_hex(id);
    const std::vector<std::size_t> changed = add_run(contents, how, run);
    if (m_has_file) m_database->begin_run(contents, changed);
    m_history = std::move(contents.history);
    m_history.study_id = m_id;
    m_study.emplace(how, std::move(contents.trials), !contents.command.empty());
    if (const std::size_t left = m_study->count(trial_state::failed); left != 0 && !how.quiet)
        warn("failed trials of earlier runs (" + std::to_string(left) + ") stay failed; if their cause is gone, raise `retry_failed`");
    if (m_has_file) m_writer = std::thread([this] { write_changes(); });
}

task<void> coordinator::flush() {
    std::shared_ptr<event> written;
    {
        const std::lock_guard lock(m_mutex);
        if (!m_has_file || m_is_closing) co_return;
        if (m_written == nullptr) m_written = std::make_shared<event>();
        written = m_written;
    }
    m_writer_wake.notify_one();
    co_await written->wait();
}

void coordinator::write_changes() noexcept {
    std::unique_lock lock(m_mutex);
    for (bool is_last = false, is_broken = false; !is_last;) {
        m_writer_wake.wait_for(lock, write_interval, [this] { return m_written != nullptr || m_is_closing; });
        is_last = m_is_closing;
        const std::shared_ptr<event> written = std::move(m_written);
        const study_changes changes = m_study->take_changes();
        const std::vector<std::string> garbage = m_study->take_garbage();
        lock.unlock();
        try {
            if (!is_broken) m_database->write(changes);
        } catch (...) {
            is_broken = true;  // later changes would not make sense without these
            fail(std::current_exception());
        }
        if (written != nullptr) written->set();
        lock.lock();
        if (!is_broken) m_garbage.insert(m_garbage.end(), garbage.begin(), garbage.end());
    }
    lock.unlock();
    m_database.reset();
}

void coordinator::close() noexcept {
    {
        const std::lock_guard lock(m_mutex);
        if (std::exchange(m_is_closing, true)) return;
    }
    m_writer_wake.notify_one();
    if (m_writer.joinable()) m_writer.join();
}

std::string coordinator::checkpoints(bool create) {
    const std::lock_guard lock(m_mutex);
    if (m_checkpoints.empty() && create) {
        m_temporary_directory = make_temporary_directory();
        m_checkpoints = *m_temporary_directory;
    }
    return m_checkpoints;
}

std::vector<std::string> coordinator::take_garbage() {
    const std::lock_guard lock(m_mutex);
    return m_has_file ? std::exchange(m_garbage, {}) : m_study->take_garbage();
}

results coordinator::to_results() {
    const std::lock_guard lock(m_mutex);
    std::vector<trial_record> trials;
    trials.reserve(m_study->size());
    for (std::size_t i = 0; i < m_study->size(); ++i) trials.push_back((*m_study)[i]);
    if (m_study->runs_commands()) locate_folders(trials, m_path, m_id, m_history.folders);
    return {m_directions, std::move(trials), m_checkpoints, m_temporary_directory, m_history};
}

void coordinator::fail(std::exception_ptr why) noexcept {
    {
        const std::lock_guard lock(m_mutex);
        if (m_failure == nullptr) m_failure = std::move(why);
    }
    wake.set();
}

bool coordinator::has_failed() {
    const std::lock_guard lock(m_mutex);
    return m_failure != nullptr;
}

void coordinator::rethrow_failure() {
    const std::lock_guard lock(m_mutex);
    if (m_failure != nullptr) std::rethrow_exception(m_failure);
}

void study_registry::add(std::uint64_t run, const std::shared_ptr<coordinator>& added) {
    const std::lock_guard lock(m_mutex);
    std::erase_if(m_studies, [](const auto& each) { return each.second.expired(); });
    m_studies[run] = added;
}

std::shared_ptr<coordinator> study_registry::find(const task_context& here, std::uint64_t run) {
    study_registry& all = *service_host::of(here).get<study_registry>();
    const std::lock_guard lock(all.m_mutex);
    const auto found = all.m_studies.find(run);
    std::shared_ptr<coordinator> alive = found != all.m_studies.end() ? found->second.lock() : nullptr;
    if (alive == nullptr) throw study_error("tune: the study has ended");
    return alive;
}

}  // namespace covey::tune::detail
