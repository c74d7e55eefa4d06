// The options that say what a program takes with it: files, packages, variables and volumes.
#include <peerd/bundles/env_file.hpp>
#include <peerd/cli/submit.hpp>
#include <peerd/jobs/volume_mounts.hpp>
#include <peerd/launch/run_options.hpp>

#include <cerrno>
#include <cstdlib>
#include <fstream>
#include <system_error>

namespace peerd {

namespace {

/// It may be a pipe.
std::string text_of_env_file(const std::string& path) {
    constexpr std::size_t max_bytes = 1 << 20;
    std::string text(max_bytes + 1, '\0');
    std::ifstream file(path, std::ios::binary);
    text.resize(static_cast<std::size_t>(file.read(text.data(), std::ssize(text)).gcount()));
    if (!file.is_open() || file.bad()) throw std::system_error(errno, std::generic_category(), "it cannot be read");
    if (text.size() > max_bytes) throw std::runtime_error("it is larger than 1 MiB");
    return text;
}

}  // namespace

void add_bundle_options(CLI::App& command, bundle_options& options) {
    add_list(command, "--files", "PATH[=NAME]", options.files,
             "File or directory to copy into the job's working directory; may be repeated");
    add_value(command, "--working-dir", "DIRECTORY", options.working_directory,
              "Directory whose copy, without virtual environments and what git ignores, is the job's working directory")
        ->check(CLI::ExistingDirectory);
    add_list(command, "--exclude", "PATTERN", options.excluded,
             "What to leave out of folders and the files that arguments name, as a line of .gitignore; may be repeated");
    add_list(command, "--library", "FILE", options.libraries, "Library that the program loads with dlopen; may be repeated");
    command.add_flag("--no-libraries", options.no_libraries, "Do not send the program's shared libraries")->excludes("--library");
    add_value(command, "--image", "IMAGE", options.image,
              "Image to run in: a registry reference, Containerfile, saved archive, layout or root folder")
        ->check([](const std::string& text) { return std::string(text.empty() ? "is empty; leave it out to run without an image" : ""); });
    add_value(command, "--host-dir", "DIRECTORY", options.host_directory,
              "Start in this folder of the hosts, as on a shared disk, and send no files or script")
        ->check([](const std::string& text) { return std::string(text.starts_with('/') ? "" : "is not an absolute path"); })
        ->excludes("--files", "--working-dir", "--image");
    command.add_flag("--use-entrypoint")
        ->description("Give the words after the options to the image's entry point, which also runs if there are none")
        ->disable_flag_override()
        ->needs("--image");
    add_value(command, "--conda", "FILE", options.conda, "Environment file whose packages micromamba installs")->check(CLI::ExistingFile);
    add_value(command, "--pip", "FILE", options.pip, "Requirements file, pyproject.toml, uv.lock or script whose packages are installed")
        ->check(CLI::ExistingFile);
    const auto add_choice = [&](const std::string& name, const char* help) {
        const auto choose_all = [&options, start = name + "="](const std::vector<std::string>& values) {
            for (const std::string& each : values) options.pip_choices.push_back(start + each);
        };
        command.add_option_function<std::vector<std::string>>(name, choose_all, help)
            ->type_name("NAME")
            ->allow_extra_args(false)
            ->needs("--pip");
    };
    add_choice("--extra", "Optional dependencies of the project to install too; may be repeated");
    add_choice("--group", "Dependency group of the project to install too; may be repeated");
    add_choice("--no-group", "Dependency group to leave out, such as dev; may be repeated");
    command.add_flag("--rebuild", options.rebuilds, "Build the image and install the packages again, even if they are cached");
}

std::vector<std::string> words_of_program(const CLI::App& command) {
    std::vector<std::string> words = command.remaining();
    if (command.get_option_no_throw("--use-entrypoint") == nullptr || command.count("--image") == 0) return words;
    const bool has_separator = !words.empty() && words[0] == "--";
    if (!has_separator && !words.empty() && words[0].starts_with('-')) return words;  // an unknown option
    const auto first = words.begin() + (has_separator ? 1 : 0);
    if (first == words.end() || command.count("--use-entrypoint") != 0) words.insert(first, entry_point_word);
    return words;
}

void add_env_file_option(CLI::App& command, std::vector<std::string>& environment, std::vector<std::string>* names) {
    CLI::Option* const single = command.get_option("--env");
    const auto add = [single, &environment, names](const std::vector<std::string>& paths) {
        std::map<std::string, std::string> variables;
        for (const std::string& path : paths) {
            std::string fault = check_by([&](const std::string& file) { parse_env_file(text_of_env_file(file), variables); })(path);
            for (const auto& each : variables) {
                if (fault.empty()) fault = (*single->get_validator(0))(each.first);
            }
            if (!fault.empty()) throw CLI::ValidationError("--env-file " + path, fault);
        }
        for (const std::string& each : environment) {
            const std::string name = each.substr(0, each.find('='));
            if (name != each || std::getenv(name.c_str()) != nullptr) variables.erase(name);
        }
        for (const auto& [name, value] : variables) {
            environment.push_back((name + "=").append(value));
            if (names != nullptr) names->push_back(name);
        }
    };
    command
        .add_option_function<std::vector<std::string>>("--env-file", add, "File of NAME=value lines, which --env outranks; may be repeated")
        ->type_name("FILE")
        ->allow_extra_args(false);
}

void add_volume_options(CLI::App& command, job_settings& settings) {
    const auto add = [&settings](const CLI::results_t& all) {
        try {
            for (const std::string& each : all) add_volume_mount(settings, each);
        } catch (const std::exception& e) {
            throw CLI::ValidationError("--volume", e.what());
        }
        return true;
    };
    command
        .add_option("--volume", CLI::callback_t(add),
                    "Volume, NAME/FOLDER, or with :ro NAME@VERSION, to provide as the folder PATH, whose changes are committed; "
                    "writers share one folder on one daemon; PATH:ro is read-only, PATH:exclusive has no other writer, "
                    "and PATH:shared is written from many daemons; may be repeated")
        ->type_name("NAME=PATH")
        ->take_all();
    add_value(command, "--commit-every", "DURATION", settings.commit_every_s,
              "Time between commits of the volumes; 0: only at the end (default 5s)")
        ->transform(as_seconds())
        ->needs("--volume");
}

void add_result_options(CLI::App& command, job_settings& settings) {
    command.add_flag("--helpers", settings.has_helpers, helpers_help);
    add_output_option(command, settings);
}

void add_output_option(CLI::App& command, job_settings& settings) {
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
