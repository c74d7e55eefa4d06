// Calls a daemon's remote functions with a login's certificate, and prints "NAME OUTCOME" for each.
//
//   rights_probe ADDRESS LOGIN_FOLDER names NAME...   without arguments, which shows whether the caller may call it at all
//   rights_probe ADDRESS LOGIN_FOLDER things PREFIX   with the names PREFIXmine, of a job, app, schedule, secret and volume
#include <peerd/access/function_service.hpp>
#include <peerd/access/rights.hpp>
#include <peerd/apps/app_host.hpp>
#include <peerd/apps/app_logs.hpp>
#include <peerd/apps/schedules.hpp>
#include <peerd/apps/secrets.hpp>
#include <peerd/attach/channel.hpp>
#include <peerd/jobs/job_client.hpp>
#include <peerd/jobs/kept_logs.hpp>
#include <peerd/jobs/restored_access.hpp>
#include <peerd/jobs/shares.hpp>
#include <peerd/observe/job_relay.hpp>
#include <peerd/observe/view_service.hpp>
#include <peerd/storage/kept_access.hpp>
#include <peerd/storage/storage_access.hpp>
#include <peerd/storage/volume_catalog.hpp>
#include <peerd/storage/volume_changes.hpp>
#include <peerd/storage/volume_control.hpp>
#include <peerd/storage/volume_retention.hpp>

#include <covey/call/detail/outgoing.hpp>
#include <covey/call/service.hpp>
#include <covey/core/hash.hpp>
#include <covey/wire/codec.hpp>

#include <csignal>
#include <cstdio>

namespace {

using namespace peerd;

/// Its types match those of no function, so nothing runs.
class call_without_arguments final : public covey::outgoing_call {
public:
    call_without_arguments(std::shared_ptr<covey::call_channel> channel, const covey::function_entry& function)
        : outgoing_call(function, {}) {
        use(std::move(channel));
    }

private:
    void encode(covey::byte_buffer&) const override {}
    std::uint8_t unused_optionals() const noexcept override { return 0; }
    void deliver(covey::bytes_view) override {}
};

covey::task<void> call_by_name(covey::call_service* calls, covey::peer_id daemon, const covey::function_entry* function) {
    std::shared_ptr<covey::call_channel> channel = co_await calls->connect(daemon, covey::never, *function);
    call_without_arguments call(std::move(channel), *function);
    co_await call;
}

struct probe {
    observer looking;
    covey::peer_id daemon;
    std::string mine{};

    template <class Call>
    static void report(const std::string& name, const Call& call) try {
        std::printf("%s %s\n", name.c_str(), call());
    } catch (const std::exception& e) {
        const std::string why = words_of(e);
        const bool is_refused = why.find("not allowed") != std::string::npos;
        std::printf("%s %s\n", name.c_str(),
                    is_refused                                                  ? "refused"
                    : why.find("no function of that name") != std::string::npos ? "missing"
                                                                                : "allowed");
    }

    /// The entry must outlive the peer's statistics.
    void try_name(const std::string& name, covey::function_entry& function) {
        function.name = "probe";
        function.named = true;
        function.index = 0;
        function.general_name = covey::fnv1a(name);
        report(name, [&] {
            looking.self().run(call_by_name(&looking.self().services().calls(), daemon, &function));
            return "allowed";
        });
    }

    /// It may fail for another reason than the caller's rights.
    template <class... Args>
    void use(const char* name, const Args&... args) {
        report(name, [&] {
            ask_daemon(looking, daemon, records_deadline, args...);
            return "allowed";
        });
    }

    template <class... Args>
    void list(const char* name, const Args&... args) {
        report(name, [&] {
            covey::byte_buffer encoded;
            covey::wire::encode(encoded, ask_daemon(looking, daemon, records_deadline, args...));
            return covey::as_text(encoded.view()).find("mine") != std::string_view::npos ? "shown" : "hidden";
        });
    }

    void try_things() {
        using operation = remote_storage::operation;
        const covey::storage::bytes nothing;
        list("peerd::describe_host", describe_host);
        list("peerd::list_app_definitions", list_app_definitions);
        list("peerd::list_jobs", list_jobs, true);
        list("peerd::list_schedules", list_schedules);
        list("peerd::list_secrets", list_secrets);
        list("peerd::list_shares", list_shares, shared_kind::volume);
        list("peerd::tell_app_metrics", tell_app_metrics);
        list("peerd::tell_audit_log", tell_audit_log, 1000U);
        list("peerd::tell_jobs", tell_jobs);
        list("peerd::tell_volume_states", tell_volume_states);
        list("peerd::use_kept_files", use_kept_files, kept_operation::list_folders, std::string(), std::string(), std::uint64_t{0});
        use("peerd::calls_of_job", calls_of_job, mine, covey::peer_id());
        use("peerd::set_job_state", set_job_state, mine, job_state::running, std::uint64_t{0});
        use("peerd::signal_job", signal_job, mine, std::int32_t{SIGKILL});  // which it does not pass on
        report("peerd::hold_job_log", [&] {
            ask_daemon(looking, daemon, std::chrono::seconds(mine == "mine" ? 1 : 60), hold_job_log, mine, std::uint64_t{1});
            return "allowed";
        });
        use("peerd::follow_job_log", follow_job_log, mine, log_cursor(), std::optional<std::uint32_t>(), std::uint64_t{0});
        using kind = channel_request::type;
        for (const kind each :
             {kind::probe, kind::command, kind::port, kind::app, kind::input, kind::tunnel, kind::dial, kind::accept, kind::hold}) {
            const bool is_lasting = each != kind::probe && each != kind::port && each != kind::app;
            report(is_lasting ? "peerd::open_lasting_channel" : "peerd::open_channel", [&] {
                looking.self().run(open_channel_at(daemon, {.kind = each, .job = mine, .words = {"true"}}));
                return "allowed";
            });
        }
        use("peerd::failed_calls_of_job", failed_calls_of_job, mine);
        use("peerd::find_job", find_job, mine);
        use("peerd::find_volume", find_volume, mine, false);
        use("peerd::add_to_volume", add_to_volume, mine, std::string());
        use("peerd::hold_volume", hold_volume, std::uint64_t{1}, volume_hold{mine, "", "a probe", "", ""}, hold_action::release);
        use("peerd::retain_volume", retain_volume, mine, std::optional<volume_retention>(), true);
        use("peerd::find_volume_pins", find_volume_pins, mine);
        use("peerd::inspect_job", inspect_job, mine);
        use("peerd::list_secret_users", list_secret_users, mine);
        use("peerd::require_unused_volume", require_unused_volume, mine, std::vector<std::string>());
        use("peerd::spans_of_job", spans_of_job, mine, covey::peer_id());
        use("peerd::tell_app_details", tell_app_details, mine);
        use("peerd::tell_app_version", tell_app_version, mine);
        use("peerd::tell_app_warnings", tell_app_warnings, mine);
        use("peerd::tell_functions_key", tell_functions_key);
        use("peerd::tell_job_log_end", tell_job_log_end, mine, std::uint64_t{0});
        use("peerd::tell_kept_logs", tell_kept_logs, mine, std::map<daemon_id, log_cursor>());
        use("peerd::tell_replica_logs", tell_replica_logs, mine);
        for (const std::string& folder : {"volumes/" + mine, "jobs/" + mine}) {
            for (const operation each : {operation::list, operation::folders})
                use("peerd::use_storage", use_storage, each, folder, nothing);
            for (const operation each : {operation::read, operation::exists, operation::remove})
                use("peerd::use_storage", use_storage, each, folder + "/key", nothing);
        }
        for (const operation each : {operation::put, operation::create})
            use("peerd::use_storage", use_storage, each, "volumes/" + mine + "/key", nothing);
        job_spec spec;
        spec.id = mine;
        use("peerd::check_submission", check_submission, spec);
        use("peerd::check_schedule", check_schedule, mine, schedule_rule(), spec);
        use("peerd::check_app_request", check_app_request, app_request{mine, {}, {}, {}});
        use("peerd::control_volumes", control_volumes, volume_order{volume_action::commit, mine});
        use("peerd::ask_about_function", ask_about_function, mine, std::string(R"({"verb":"notes"})"));
        use("peerd::submit_job", submit_job, spec, true);
        use("peerd::tell_stored_request", tell_stored_request, mine, true);
        use("peerd::pause_schedule", pause_schedule, mine, false);
        use("peerd::confirm_restored", confirm_restored, std::vector<std::string>(1, mine), false);
        use("peerd::add_schedule", add_schedule, mine, schedule_rule(), spec);
        use("peerd::run_schedule", run_schedule, mine, std::string(), true);
        use("peerd::roll_app", roll_app, app_request{mine, {}, {}, {}});
        use("peerd::scale_app", scale_app, mine, app_limits());
        use("peerd::set_secret", set_secret, mine, std::string("value"));
        use("peerd::set_share", set_share, shared_kind::secret, mine, std::string("bob"), share_access::read);
        use("peerd::stop_job", stop_job, mine, std::string());
        use("peerd::forget_job", forget_job, mine);
        use("peerd::forget_volume", forget_volume, mine, daemon_id{0});
        use("peerd::remove_app", remove_app, mine);
        use("peerd::remove_schedule", remove_schedule, mine);
        use("peerd::remove_secret", remove_secret, mine);
    }
};

}  // namespace

int main(int argc, char** argv) try {
    const std::vector<std::string> words(argv, argv + argc);
    const std::string& login = words.at(2);
    std::vector<covey::function_entry> entries(words.size());
    probe client{{{words.at(1), {}, {login + "/person.crt", login + "/person.key", login + "/authority.crt"}}, "probe"}, {}};
    client.daemon = state_daemons(client.looking).at(0).id();
    if (words.at(3) == "things") {
        client.mine = words.at(4) + "mine";
        client.try_things();
    }
    for (std::size_t i = 4; words[3] == "names" && i < words.size(); ++i) client.try_name(words[i], entries[i]);
    return 0;
} catch (const std::exception& e) {
    std::fprintf(stderr, "%s\n", e.what());
    return 1;
}
