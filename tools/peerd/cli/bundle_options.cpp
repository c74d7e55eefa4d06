// The options that say what a program takes with it.
#include <peerd/cli/submit.hpp>

namespace peerd {

void add_bundle_options(CLI::App& command, bundle_options& options) {
    command.add_option("--files", options.files, "File or directory to copy into the job's working directory; may be repeated")
        ->type_name("PATH[=NAME]")
        ->allow_extra_args(false);
    command
        .add_option("--working-dir", options.working_directory,
                    "Directory whose copy, without virtual environments and what git ignores, is the job's working directory")
        ->type_name("DIRECTORY")
        ->check(CLI::ExistingDirectory);
    command
        .add_option("--exclude", options.excluded,
                    "What to leave out of folders and the files that arguments name, as a line of .gitignore; may be repeated")
        ->type_name("PATTERN")
        ->allow_extra_args(false);
    CLI::Option* const library =
        command.add_option("--library", options.libraries, "Library that the program loads with dlopen; may be repeated")
            ->type_name("FILE")
            ->allow_extra_args(false);
    command.add_flag("--no-libraries", options.no_libraries, "Do not send the program's shared libraries")->excludes(library);
    command
        .add_option("--image", options.image, "Image to run in: a registry reference, Containerfile, saved archive, layout or root folder")
        ->type_name("IMAGE")
        ->check([](const std::string& text) { return std::string(text.empty() ? "is empty; leave it out to run without an image" : ""); });
    command
        .add_option("--host-dir", options.host_directory,
                    "Start in this folder of the hosts, as on a shared disk, and send no files or script")
        ->type_name("DIRECTORY")
        ->check([](const std::string& text) { return std::string(text.starts_with('/') ? "" : "is not an absolute path"); })
        ->excludes("--files", "--working-dir", "--image");
    command.add_flag("--use-entrypoint")
        ->description("Give the words after the options to the image's entry point, which also runs if there are none")
        ->disable_flag_override()
        ->needs("--image");
    command.add_option("--conda", options.conda, "Environment file whose packages micromamba installs")
        ->type_name("FILE")
        ->check(CLI::ExistingFile);
    command.add_option("--pip", options.pip, "Requirements file, pyproject.toml, uv.lock or script whose packages are installed")
        ->type_name("FILE")
        ->check(CLI::ExistingFile);
    const auto choose = [&options](const std::string& word) { options.pip_choices.push_back(word); };
    const auto add_choice = [&](const std::string& name, const char* help) {
        const auto choose_all = [choose, start = name + "="](const std::vector<std::string>& values) {
            for (const std::string& each : values) choose(start + each);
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

}  // namespace peerd
