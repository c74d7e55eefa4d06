// The options that say what a program takes with it.
#include <peerd/cli/submit.hpp>

namespace peerd {

void add_bundle_options(CLI::App& command, bundle_options& options) {
    command.add_option("--files", options.files, "File or directory to copy into the job's working directory; may be repeated")
        ->type_name("PATH[=NAME]")
        ->allow_extra_args(false);
    command.add_option("--working-dir", options.working_directory, "Directory whose copy is the job's working directory")
        ->type_name("DIRECTORY")
        ->check(CLI::ExistingDirectory);
    CLI::Option* const library =
        command.add_option("--library", options.libraries, "Library that the program loads with dlopen; may be repeated")
            ->type_name("FILE")
            ->allow_extra_args(false);
    command.add_flag("--no-libraries", options.no_libraries, "Do not send the program's shared libraries")->excludes(library);
    command.add_option("--image", options.image, "OCI image layout, root file system or its tar archive to run in, with bubblewrap")
        ->type_name("PATH");
}

}  // namespace peerd
