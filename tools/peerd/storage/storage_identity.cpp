#include <peerd/storage/storage_identity.hpp>

#include <peerd/hosting/launch_options.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/storage/journals.hpp>
#include <peerd/storage/storage_access.hpp>
#include <peerd/storage/user_storage.hpp>

#include <covey/core/hash.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/util/hex.hpp>

namespace peerd {

namespace {

constexpr const char* storage_id_file = "storage-id";

/// Returns an empty text if it has none. Blocks.
std::string read_storage_id(covey::storage::backend& storage, bool creates) {
    std::optional<covey::storage::bytes> found = storage.read(storage_id_file);
    if (!found && creates) {
        const std::string line = covey::util::to_hex(random_id()) + "\n";
        try {
            storage.write(storage_id_file, {}, covey::as_bytes_view(line), covey::storage::write_mode::if_absent);
        } catch (const covey::storage::storage_error&) {
            // Volumes can still be read from storage that is full or read-only.
        }
        found = storage.read(storage_id_file);
    }
    const std::string_view text = found ? covey::as_text(covey::bytes_view(*found)) : std::string_view();
    return std::string(text.substr(0, text.find('\n')));
}

/// Blocks.
bool has_journals(own_storage& storage, const job_spec& spec) {
    if (!storage.exists()) return false;
    const storage_key folder{false, journal_name(spec), "/"};
    if (owner_in(spec.id).empty()) return !storage.backend()->list(folder.folder() + folder.rest).empty();
    return !apply_to_user_journals(storage, remote_storage::operation::list, folder, folder.folder()).keys.empty();
}

}  // namespace

covey::task<std::string> find_storage_fault(bool records_it) {
    auto& storage = state_service<own_storage>();
    auto& records = state_service<record_store>();
    if (!storage.given().starts_with('/')) co_return std::string();
    const std::string key = storage_ids_prefix + covey::util::to_hex(covey::fnv1a(storage.given()));
    std::string recorded = storage.recorded_id(), own;
    if (recorded.empty() && (records_it || records.status().leader)) {
        recorded = (co_await records.get(key)).value;
    }
    if (recorded.empty() && !records_it) co_return std::string();
    co_await covey::blocking([&] { own = read_storage_id(*storage.backend(), recorded.empty()); });
    if (recorded.empty() && !own.empty()) {
        co_await records.put(key, 0, own);
        recorded = (co_await records.get(key)).value;
    }
    storage.set_recorded_id(recorded);
    if (recorded.empty() || recorded == own) co_return std::string();
    co_return "the --storage of daemon " + records.self().members().front().name() +
        " is not the cluster's shared one, so it uses no volumes; mount that, or if this one replaces it, write " + recorded +
        " into its file " + storage_id_file;
}

covey::task<void> withhold_wrong_storage(const job_spec& spec, launch_options& launch) {
    std::string cause;
    if (const auto& left = spec.settings.history.left_storage) {
        bool is_copied = false;
        co_await covey::blocking([&, &storage = state_service<own_storage>()] { is_copied = has_journals(storage, spec); });
        if (!is_copied) cause = "is-on-daemon-" + *left;
    }
    try {
        const std::string fault = co_await find_storage_fault(false);
        if (!fault.empty()) cause = "is-not-the-shared-one--see-peerd-state";
    } catch (const std::exception&) {
        // The records or the storage cannot be read now. A job that needs them fails with that cause.
    }
    if (!cause.empty()) launch.variables.push_back("COVEY_JOB_STORAGE=/dev/null/" + cause);
}

}  // namespace peerd
