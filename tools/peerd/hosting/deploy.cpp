#include <peerd/hosting/deploy.hpp>

#include <peerd/common/audit_log.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/common/services.hpp>
#include <peerd/hosting/bundle_transfer.hpp>
#include <peerd/hosting/drain.hpp>
#include <peerd/hosting/host_loan.hpp>
#include <peerd/hosting/job_host.hpp>
#include <peerd/launch/job.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/service.hpp>
#include <covey/net/certificate.hpp>
#include <covey/net/hello.hpp>
#include <covey/peer.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>

#include <chrono>
#include <cstdio>
#include <optional>
#include <stdexcept>
#include <utility>

namespace peerd {

namespace {

job_host& host() {
    auto* const here = find_service<job_host>();
    if (here == nullptr) throw_failure(failure_code::conflict, "this machine does not accept jobs", "start its `peerd up` with --deploy");
    return *here;
}

/// For those who may start programs here.
job_host& host_for(const covey::context& ctx) {
    job_host& here = host();
    if (here.wants_certificate() && ctx.caller_role() != covey::net::link_role::deploy) {
        throw_failure(failure_code::auth_failed, "starting jobs, stopping them and reading logs needs a certificate for the role deploy",
                      "make one with `peerd certs issue "
                      "AUTHORITY NAME --role deploy`");
    }
    return here;
}

job_host& host_for_submitter(const covey::context& ctx) { return caller_of(ctx).is_user ? host() : host_for(ctx); }

}  // namespace

void require_deploy_role(const covey::context& ctx) { host_for(ctx); }

caller require_submitter(const covey::context& ctx) {
    host_for_submitter(ctx);
    return caller_of(ctx);
}

covey::task<void> keep_pieces(program_store::arrival& arriving, covey::stream<std::string>& pieces) {
    while (const std::optional<std::string> piece = co_await pieces.next()) arriving.add(*piece);
    co_await covey::blocking([&] { arriving.keep(); });
}

covey::task<bool> has_program(covey::context& ctx, std::string hash) {
    job_host& here = host_for_submitter(ctx);
    co_return co_await covey::blocking([&] { return here.programs().find(hash).has_value(); });
}

covey::task<void> take_program(covey::context& ctx, std::string hash, std::uint64_t bytes, covey::stream<std::string> pieces) {
    program_store::arrival arriving = host_for_submitter(ctx).programs().receive(hash, bytes);
    co_await keep_pieces(arriving, pieces);
}

bool takes_jobs(covey::context& ctx) { return !host_for_submitter(ctx).is_closing() && !is_drain_requested() && !is_drain_intended(); }

covey::stream<happening> run_peers(covey::context& ctx, job_order order) {
    job_host& here = host_for(ctx);
    const caller who = caller_of(ctx);
    launch_options launch;
    launch.runs_ranks = order.key.empty();
    if (const std::optional<std::string> seconds = value_in(order.environment, stop_grace_variable))
        launch.stop_grace = std::chrono::seconds(std::min(std::strtoul(seconds->c_str(), nullptr, 10), 86400UL));
    happening failure{happening::what::failed, order.first, 1, {}};
    std::shared_ptr<hosted_job> job;
    try {
        co_await add_workspace(here.programs(), order.program, launch);
        if (auto* const lender = find_service<capacity_lender>()) {
            const std::shared_ptr<const host_loan> loan = lender->lend(order, launch.runs_ranks);
            launch.free_gpus = loan->visible_gpus;
            launch.resources.push_back(loan);
        }
        co_await covey::blocking([&] { job = std::make_shared<hosted_job>(std::move(order), launch); });
    } catch (const std::runtime_error& e) {
        failure.text = e.what();
    }
    if (!failure.text.empty()) {
        co_yield std::move(failure);
        co_return;
    }
    if (launch.free_gpus) {
        happening warning{happening::what::error_output, failure.peer, 0,
                          "peerd: warning: submitted jobs have GPUs of this machine, which leaves this job " +
                              std::to_string(launch.free_gpus->size()) + "; with --gpus it waits for its own\n"};
        co_yield std::move(warning);
    }
    launch = {};
    if (ctx.stop_token().stop_requested()) throw covey::stopped{};
    here.start(job);
    // The job ends when nobody reads this stream any more.
    const std::shared_ptr<void> end_guard(nullptr, [&here, job](void*) { here.end(*job, false, false); });
    // Whoever looks after this machine can read who ran what on it.
    const job_part what = job->describe();
    audit(who, "run", what.job, what.program);
    const auto shown = [](const std::string& text) { return covey::net::printable(text, 200); };
    std::fprintf(stderr, "job %s of %s: %zu of %u peers of %s\n", shown(what.job).c_str(), shown(what.by).c_str(), what.here.size(),
                 what.peers, shown(what.program).c_str());
    for (;;) {
        std::optional<happening> next = job->next();
        if (next) {
            here.has_read();
            co_yield std::move(*next);
        } else if (job->has_ended()) {
            co_return;
        } else {
            co_await job->changed().wait();
        }
    }
}

covey::task<bool> end_job(covey::context& ctx, std::string job, std::string by, bool now) {
    job_host& here = host_for(ctx);
    const std::shared_ptr<hosted_job> found = here.find(job);
    if (found == nullptr || found->has_ended()) co_return false;
    if (!by.empty()) audit(caller_of(ctx), "job stop", job);
    if (!by.empty()) here.say_stopped(*found, caller_of(ctx).name.empty() ? by : caller_of(ctx).name);
    here.end(*found, now, true);
    co_return true;
}

void signal_job(covey::context& ctx, std::string job, std::int32_t number) {
    job_host& here = host_for_submitter(ctx);
    job = caller_of(ctx).own(job);
    if (!is_passed_on(number)) throw std::runtime_error("only SIGUSR1 and SIGUSR2 can be passed on to a job");
    if (const std::shared_ptr<hosted_job> found = here.find(job)) here.signal(*found, number);
}

covey::task<void> set_job_state(covey::context& ctx, std::string job, job_state state, std::uint64_t sequence) {
    const covey::task_context& around = co_await covey::get_context();
    static std::mutex in_order;
    const std::lock_guard lock(in_order);
    if (!host_for_submitter(ctx).set_state(caller_of(ctx).own(job), state, sequence)) co_return;
    covey::service_of<covey::call_service>(*around.peer).expect_silence(ctx.caller(), state == job_state::suspended);
}

covey::stream<happening> tell_log(covey::context& ctx, std::string job, bool follow) {
    const std::shared_ptr<hosted_job> found = host_for(ctx).find(job);
    if (found == nullptr) co_return;
    std::uint64_t from = 0;
    for (;;) {
        const bool is_last = !follow || found->describe().here.empty();
        const std::uint64_t end = found->log_end();  // it may be written faster than it is read
        while (from < end) {
            std::optional<happening> next = found->logged(from);
            if (!next) break;
            co_yield std::move(*next);
        }
        if (is_last) co_return;
        // Who starts the job has the event.
        co_await covey::schedule_after(std::chrono::milliseconds(200));
    }
}

std::vector<job_part> tell_jobs(covey::context& ctx) {
    if (caller_of(ctx).is_user) return {};  // the records have all of its jobs
    std::vector<job_part> all;
    for (const std::shared_ptr<hosted_job>& job : host().jobs()) all.push_back(job->describe());
    // Replicas and batches are parts of apps and arrays.
    std::erase_if(all, [](const job_part& each) { return each.job.starts_with("app:") || each.job.find('+') != std::string::npos; });
    return all;
}

std::unique_ptr<job_host> make_job_host(const deploy_options& options, covey::peer_config& config) {
    if (!options.takes_programs) return nullptr;
    const bool has_certificate = !config.certificate_files().empty();
    if (config.key_file.empty() && !has_certificate) {
        throw std::runtime_error(
            std::string(options.enabled_by) +
            " needs a key or certificates, or anyone who reaches this port could run programs: run `peerd keygen cluster.key` and "
            "pass --key-file cluster.key");
    }
    config.add_label(std::string(deploy_label) + "=yes");
    const std::string directory = options.directory.empty() ? program_store::usual_directory() : options.directory;
    const std::string bound_host = config.advertise.empty() ? "" : config.bind.substr(0, config.bind.rfind(':'));
    return std::make_unique<job_host>(directory, std::uint64_t{options.directory_mib} << 20, has_certificate, bound_host);
}

}  // namespace peerd

template struct covey::expose<peerd::has_program>;
template struct covey::expose<peerd::take_program>;
template struct covey::expose<peerd::takes_jobs>;
template struct covey::expose<peerd::run_peers>;
template struct covey::expose<peerd::end_job>;
template struct covey::expose<peerd::signal_job>;
template struct covey::expose<peerd::set_job_state>;
template struct covey::expose<peerd::tell_log>;
template struct covey::expose<peerd::tell_jobs>;
