#include <peerd/jobs/backup.hpp>

#include <peerd/common/audit_log.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/jobs/job_client.hpp>
#include <peerd/jobs/job_service.hpp>

#include <covey/call/expose.hpp>

#include <algorithm>
#include <filesystem>

namespace peerd {

/// Returns all records as they were at one moment.
covey::task<record_map> export_records(covey::context& ctx) {
    require_deploy_role(ctx);
    audit(caller_of(ctx), "backup", {});
    co_return co_await state_service<record_store>().list("");
}

backup_summary write_backup(observer& looking, const std::string& directory) {
    if (std::filesystem::exists(directory) && !std::filesystem::is_empty(directory))
        throw_failure(failure_code::conflict, "cannot write a backup to " + directory + ": it is not empty", "name a new directory");
    const record_map records = ask_daemon(looking, find_state_daemon(looking), std::chrono::minutes(1), export_records);
    make_state_directory(directory);
    program_store programs(directory + "/programs", UINT64_MAX / 2);
    const std::set<std::string> hashes = files_of(records);
    const std::vector<covey::member> daemons = state_daemons(looking);
    for (const std::string& hash : hashes) {
        const auto gives_it = [&](const covey::member& m) {
            looking.wait_for(m.id());
            return looking.self().run(copy_job_file(programs, m.id(), hash));
        };
        if (std::none_of(daemons.begin(), daemons.end(), gives_it))
            throw_failure(failure_code::unreachable, "the backup is incomplete: no daemon in reach has the file " + hash,
                          "remove it and try again");
    }
    write_backup_state(directory, records);  // last, so that an incomplete backup cannot be restored
    return {records.size(), hashes.size()};
}

}  // namespace peerd

template struct covey::expose<peerd::export_records>;
