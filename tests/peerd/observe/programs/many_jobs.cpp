// many_jobs ADDRESS LOGIN_FOLDER FAILED_JOB COUNT: submits copies of a job that wait for it, and so end without starting a process.
#include <peerd/jobs/job_client.hpp>
#include <peerd/jobs/job_service.hpp>

#include <cstdio>

int main(int argc, char** argv) try {
    using namespace peerd;
    if (argc != 5) throw std::runtime_error("usage: many_jobs ADDRESS LOGIN_FOLDER FAILED_JOB COUNT");
    const std::string folder = argv[2], failed = argv[3];
    observer looking({argv[1], {}, {folder + "/person.crt", folder + "/person.key", folder + "/authority.crt"}}, "many-jobs");
    const covey::peer_id daemon = find_state_daemon(looking);
    const std::optional<job_record> model = find_submitted(looking, failed);
    if (!model) throw std::runtime_error("there is no job " + failed);
    job_spec spec = model->spec;
    spec.environment.clear();
    spec.settings = {};
    spec.settings.after = {failed};
    for (int i = 0; i < std::stoi(argv[4]); ++i) {
        spec.id = "old-" + std::to_string(i);
        ask_daemon(looking, daemon, std::chrono::minutes(2), submit_job, spec, false);
    }
    return 0;
} catch (const std::exception& e) {
    std::fprintf(stderr, "%s\n", e.what());
    return 1;
}
