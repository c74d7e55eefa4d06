#include <peerd/apps/app_monitor.hpp>

#include <peerd/launch/job.hpp>
#include <peerd/launch/job_monitor.hpp>

#include <deque>
#include <mutex>
#include <utility>

namespace peerd {

namespace {

void keep_ended_app_monitor(std::shared_ptr<job_monitor> monitor) {
    constexpr std::size_t max_kept = 16;
    static std::mutex mutex;
    static std::deque<std::shared_ptr<job_monitor>> kept;
    const std::lock_guard lock(mutex);
    kept.push_back(std::move(monitor));
    if (kept.size() > max_kept) kept.pop_front();
}

}  // namespace

app_monitor::app_monitor(const app_description& app, program& what, const std::string& key) {
    what.environment.push_back("COVEY_NAME=" + peer_name(app.program, 0));
    std::vector<std::string> argv = what.argv;
    argv.at(0) = app.program;
    m_monitor = job_monitor::for_host(std::string(app_job_prefix) + app.name, argv, what.environment, key, app.by);
}

app_monitor::~app_monitor() {
    m_monitor->finish();
    keep_ended_app_monitor(std::move(m_monitor));
}

void app_monitor::on_start(int pid) { m_monitor->on_start(0, pid); }

void app_monitor::set_address(const std::string& address) { m_monitor->set_address(address); }

void app_monitor::on_output(bool is_error, std::string_view bytes) {
    m_monitor->record({is_error ? happening::what::error_output : happening::what::output, 0, 0, std::string(bytes)});
}

void app_monitor::on_end(const std::string& failure) { m_monitor->on_end(0, failure); }

}  // namespace peerd
