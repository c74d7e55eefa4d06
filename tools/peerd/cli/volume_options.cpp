// The options --volume and --output.
#include <peerd/cli/submit.hpp>
#include <peerd/jobs/volume_mounts.hpp>

namespace peerd {

void add_volume_options(CLI::App& command, job_settings& settings) {
    const auto add = [&settings](const CLI::results_t& all) {
        try {
            for (const std::string& each : all) add_volume_mount(settings, each);
        } catch (const std::exception& e) {
            throw CLI::ValidationError("--volume", e.what());
        }
        return true;
    };
    CLI::Option* const volume =
        command
            .add_option("--volume", CLI::callback_t(add),
                        "Volume, NAME/FOLDER, or with :ro NAME@VERSION, to provide as the folder PATH, whose changes are committed; "
                        "writers share one folder on one daemon; PATH:ro is read-only, PATH:exclusive has no other writer, "
                        "and PATH:shared is written from many daemons; may be repeated")
            ->type_name("NAME=PATH")
            ->take_all();
    const auto keep = [&settings](unsigned seconds) { settings.commit_every_s = seconds; };
    command.add_option_function<unsigned>("--commit-every", keep, "Time between commits of the volumes; 0: only at the end (default 5s)")
        ->type_name("DURATION")
        ->transform(as_seconds())
        ->needs(volume);
}

void add_result_options(CLI::App& command, job_settings& settings) {
    command.add_flag("--helpers", settings.has_helpers,
                     "Processes that still run when the program succeeds may be stopped, without failing the job");
    const auto add = [&settings](const std::vector<std::string>& all) {
        for (const std::string& each : all) add_output_path(settings, each);
    };
    command
        .add_option_function<std::vector<std::string>>("--output", add,
                                                       "File or folder of the working directory that the job must make. Only these are "
                                                       "kept in the volume output-ID, and they do not expire; may be repeated")
        ->type_name("PATH")
        ->allow_extra_args(false)
        ->check(check_by([](const std::string& text) {
            job_settings unused;
            add_output_path(unused, text);
        }));
}

}  // namespace peerd
