#include <peerd/bundles/local_program.hpp>

#include <peerd/bundles/image.hpp>
#include <peerd/bundles/job_sources.hpp>
#include <peerd/bundles/scripts.hpp>
#include <peerd/bundles/workspace.hpp>
#include <peerd/launch/job.hpp>

#include <covey/util/tool.hpp>

#include <algorithm>
#include <cstdio>
#include <filesystem>

#include <unistd.h>

namespace peerd {

namespace {

/// What the program of a peer has to be told by its launcher here, and would otherwise be as it is on the other machine.
constexpr const char* variables_of_a_job[] = {"COVEY_ALLOW_UNENCRYPTED_RDMA", "COVEY_LOG", "COVEY_PROFILE", "COVEY_MEMBERSHIP",
                                              "COVEY_BUSY_POLL"};

/// Finds a program that the image, if there is one, does not have.
std::string local_path_of(const std::string& program, const bundle_options& options) {
    try {
        return path_of(program);
    } catch (start_failure& failure) {
        if (options.has_image() && failure.exit_code == 127)
            failure.what.insert((program + ": no such program").size(), " in the image or on this machine");
        throw;
    }
}

}  // namespace

std::string path_of(const std::string& program) {
    const std::string found = program.find('/') != std::string::npos ? program : covey::util::find_in_path(program);
    if (found.empty() || access(found.c_str(), F_OK) != 0)
        throw start_failure{program + ": no such program" + (found.empty() ? "; for one in this folder write ./" + program : ""), 127};
    if (access(found.c_str(), X_OK | R_OK) != 0 || std::filesystem::is_directory(found))
        throw start_failure{program + ": not an executable file (try chmod +x)", 126};
    return found;
}

bundle collect_program(const std::string& name, const bundle_options& options) {
    bundle_options complete = options;
    if (options.has_image()) complete.built = build_image(options);
    const std::string command = complete.built ? program_in_image(*complete.built, name) : "";
    return command.empty() ? collect_bundle(local_path_of(name, options), complete) : collect_image_bundle(command, complete);
}

std::shared_ptr<const workspace> find_local_image(job_options& job, bundle_options& options, bool has_other_hosts) {
    if (job.attaches && has_other_hosts) return nullptr;  // the only process on this machine is running already
    if (has_other_hosts) check_remote_only_files(options);
    use_python_of_image(job.argv, options);
    const std::string script = locate_local_script(job.argv, options, has_other_hosts);
    if (!options.has_image()) return nullptr;
    const std::string command = program_in_image(*options.built, job.argv[0]);
    const std::string file = command.empty() ? std::filesystem::absolute(local_path_of(job.argv[0], options)).string() : command;
    // A program that was compiled for this machine needs the image only elsewhere.
    const bool has_packages = !options.conda.empty() || !options.pip.empty();
    if (has_other_hosts && command.empty() && !has_packages && covey::detail::images::read_text(file, 4) == "\177ELF") return nullptr;
    auto image = std::make_shared<const workspace>(file, !command.empty(), options, script);
    for (const std::string& each : image->warnings()) std::fprintf(stderr, "peerd: %s\n", each.c_str());
    return image;
}

int run_in_image(job_options job, const std::shared_ptr<const workspace>& image) {
    std::vector<std::string>& variables = job.base.environment;
    if (image && !job.key_file.empty()) variables.insert(variables.begin(), "COVEY_KEY_FILE=" + job.key_file);  // for its mount
    if (image) image->apply(job.base);
    return run_job(job);
}

std::vector<std::string> job_environment(const std::vector<std::string>& given) {
    std::vector<std::string> all;
    for (const char* const name : variables_of_a_job) {
        if (const char* const value = std::getenv(name)) all.push_back(std::string(name) + "=" + value);
    }
    for (const std::string& each : given) {
        const char* const value = each.find('=') == std::string::npos ? std::getenv(each.c_str()) : nullptr;
        if (value != nullptr) {
            all.push_back(each + "=" + value);
        } else if (each.find('=') != std::string::npos) {
            all.push_back(each);
        } else if (std::ranges::none_of(given, [&each](const std::string& other) { return other.starts_with(each + "="); })) {
            throw start_failure{"--env " + each + " has nothing to copy, because it is not set here; export it, or give a value", 2};
        }
    }
    return all;
}

}  // namespace peerd
