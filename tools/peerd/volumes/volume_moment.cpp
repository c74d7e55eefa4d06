#include <peerd/volumes/volume_moment.hpp>

#include <peerd/common/failure.hpp>
#include <peerd/hosting/job_freezer.hpp>

#include <algorithm>

namespace peerd {

namespace {

constexpr int max_running_looks = 3;

folder_tracker::sighting look_at_all(const std::vector<folder_tracker*>& all, const folder_tracker::look_options& how) {
    folder_tracker::sighting seen;
    for (folder_tracker* const each : all) each->look(how, seen);
    return seen;
}

void look_while_paused(const std::vector<folder_tracker*>& all, const moment_options& how) {
    const job_freezer paused(how.roots, how.max_pause);
    const folder_tracker::sighting seen =
        look_at_all(all, {how.scratch, {}, [&paused] { paused.check_time(); }, how.skips_unfinished, how.is_last});
    paused.verify();
    if (!seen.is_whole) throw_failure(failure_code::conflict, "a process outside the job writes to its folder");
}

}  // namespace

/// A look that finds all as the one before it shows that the files were like that between the two, if the stamps of the first were old
/// enough to show any change. Only mapped files can change and change back unseen.
void take_moment(const std::vector<folder_tracker*>& all, const moment_options& how, std::chrono::microseconds& pause) {
    const folder_tracker::look_options running{
        how.scratch, [&how] { return mapped_inodes(how.roots()); }, {}, how.skips_unfinished, how.is_last};
    bool may_confirm = false;
    for (int i = 0; i < max_running_looks; ++i) {
        const folder_tracker::sighting seen = look_at_all(all, running);
        if (std::ranges::none_of(all, &folder_tracker::has_changes)) return;
        if (may_confirm && seen.is_whole && !seen.has_moved && !seen.has_mapped) return;
        may_confirm = seen.is_whole && !seen.youngest;
        if (seen.youngest) volumes::wait_for_next_tick(*seen.youngest);
    }
    const auto began = std::chrono::steady_clock::now();
    std::exception_ptr failure;
    try {
        look_while_paused(all, how);
    } catch (const std::exception&) {
        failure = std::current_exception();
    }
    pause = std::chrono::ceil<std::chrono::microseconds>(std::chrono::steady_clock::now() - began);
    if (failure) std::rethrow_exception(failure);
}

}  // namespace peerd
