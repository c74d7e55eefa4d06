#include <peerd/launch/run_options.hpp>

#include <peerd/launch/ranks.hpp>

#include <cstdio>
#include <stdexcept>

namespace peerd {

bool complete_job(job_options& job, std::vector<std::string> words, const std::function<bool(const char*)>& is_given, const char* command) {
    const auto refuse = [](const std::string& why) {
        std::fprintf(stderr, "peerd: %s\n", why.c_str());
        return false;
    };
    job.argv = std::move(words);
    if (!job.argv.empty() && job.argv[0] == "--") job.argv.erase(job.argv.begin());
    const bool has_ranks = is_given("--ranks");
    if (has_ranks) {
        try {
            parse_rank_range(job.ranks);
        } catch (const std::invalid_argument& e) {
            return refuse(std::string("--ranks: ") + e.what());
        }
        if (is_given("--peers") || is_given("--ready-limit") || job.isolate)
            return refuse("-n, --isolate and --ready-limit are for the peers of a mesh, and cannot be combined with --ranks");
        if (job.attaches) return refuse("ranks have no main process to --attach");
        job.restarts_only_losses = !is_given("--max-restarts");
        if (job.restarts_only_losses) job.max_restarts = default_rank_restarts;
    }
    if (job.isolate && job.peers == 1) {
        if (is_given("--peers")) return refuse("--isolate needs a worker as well as the main process; use -n 2 or more");
        job.peers = 2;
    }
    const bool has_program = !job.argv.empty() && !job.argv[0].empty();
    if (!has_program || job.argv[0][0] == '-') {
        return refuse((has_program ? "unknown option " + job.argv[0] : "no program to run") + "; usage: " + command +
                      " [-n N] PROGRAM [ARGUMENTS] (see --help)");
    }
    job.is_ready_limit_given = is_given("--ready-limit");
    add_default_interpreter(job.argv);
    return true;
}

}  // namespace peerd
