#include <peerd/storage/mounted_volume.hpp>

#include <peerd/bundles/program_store.hpp>
#include <peerd/common/observer.hpp>

#include <covey/durable/error.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>
#include <covey/util/backoff.hpp>

namespace peerd {

covey::task<void> mounted_volume::download(std::string folder, bool fences) {
    co_await m_store.refresh();
    if (fences || m_store.version() == 0) co_await m_store.commit(&m_base, &m_base, true);
    m_base = m_store.files();
    local_files targets;
    for (const auto& each : m_base) targets[each.first] = folder + "/" + each.first;
    co_await download_files(m_store, targets);
    const std::function<void()> track = [&] { m_tracker.emplace(folder); };
    co_await covey::blocking(track);
}

covey::task<std::string> mounted_volume::commit(const std::string* scratch, steps which) {
    constexpr covey::util::backoff pauses{std::chrono::milliseconds(250), std::chrono::seconds(8)};
    // The last commit waits about a minute for a daemon, which may be restarting. S3 has retries of its own.
    constexpr unsigned max_retries_for_daemon = 12, max_retries_for_storage = 2;
    for (unsigned retry = 0;; ++retry) {
        try {
            if (which != steps::publish) co_await stage(scratch);
            if (which != steps::stage) co_await publish();
            co_return std::string();
        } catch (const std::exception& e) {
            const unsigned max_retries = dynamic_cast<const covey::error*>(&e) != nullptr                    ? max_retries_for_daemon
                                         : dynamic_cast<const covey::storage::storage_error*>(&e) != nullptr ? max_retries_for_storage
                                                                                                             : 0;
            if (scratch != nullptr || retry >= max_retries) co_return "cannot commit the volume " + m_name + ": " + words_of(e);
        }
        co_await covey::schedule_after(pauses.at(retry));
    }
}

covey::task<void> mounted_volume::stage(const std::string* scratch) {
    m_staged.reset();
    std::optional<scratch_directory> copies;
    staged_changes next;
    folder_tracker::changes& found = next.found;
    const std::function<void()> look = [&] {
        found = scratch != nullptr ? m_tracker->snapshot(copies.emplace(*scratch).path()) : m_tracker->final_changes();
        next.local = m_base;
        std::erase_if(next.local, [&found](const auto& each) { return !found.present.contains(each.first); });
    };
    co_await covey::blocking(look);
    if (!found.written.empty()) co_await upload_files(m_store, found.written, next.local);
    const std::function<void()> clean = [&copies] { copies.reset(); };
    co_await covey::blocking(clean);
    m_staged = std::move(next);
}

covey::task<void> mounted_volume::publish() {
    if (!m_staged) co_return;
    staged_changes next = std::move(*m_staged);
    m_staged.reset();
    if (next.local != m_base) co_await m_store.commit(&m_base, &next.local);
    m_base = std::move(next.local);
    m_tracker->accept(next.found);
    if (!next.found.unsupported.empty()) {
        throw std::runtime_error(next.found.unsupported +
                                 " is a link that leads to no file in the volume, or a special file, so only the others were committed");
    }
}

}  // namespace peerd
