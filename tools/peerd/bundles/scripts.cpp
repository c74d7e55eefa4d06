#include <peerd/bundles/scripts.hpp>

#include <peerd/bundles/local_program.hpp>
#include <peerd/launch/process.hpp>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <sstream>
#include <stdexcept>

namespace peerd {

namespace {

bool is_python_name(const std::string& name) {
    return name.starts_with("python") && name.find_first_not_of("0123456789.t", std::string_view("python").size()) == name.npos;
}

/// Returns the index of the script among the arguments of Python or a shell, or 0.
std::size_t index_of_script(const std::vector<std::string>& argv, bool is_python) {
    const char* const runs_no_file = is_python ? "cm" : "cs";
    const char* const takes_value = is_python ? "WX" : "oO";
    for (std::size_t i = 1; i < argv.size(); ++i) {
        const std::string& word = argv[i];
        if (!word.starts_with('-')) return i;
        if (word == "--") return i + 1 < argv.size() ? i + 1 : 0;
        if (word.starts_with("--")) continue;
        const std::size_t value_at = word.find_first_of(takes_value);
        if (word.find_first_of(runs_no_file) < value_at) return 0;
        if (value_at == word.size() - 1) ++i;
    }
    return 0;
}

/// Returns the interpreter that a #! line names, also through env, or an empty text.
std::string interpreter_of_script(const std::string& path) {
    const std::string line = first_line_of_program(path);
    if (!line.starts_with("#!")) return "";
    if (line.ends_with('\r')) throw start_failure{path + " has CRLF line ends; convert them to LF", 126};
    std::istringstream words(line.substr(2));
    for (std::string word; words >> word;) {
        if (!word.ends_with("/env") && word[0] != '-' && word.find('=') == word.npos) return word;
    }
    return "";
}

/// Makes sure that the working directory has the script, and returns its path there. One that is not here must be on the hosts.
std::string ship_script(const std::string& script, bundle_options& options) {
    namespace fs = std::filesystem;
    const fs::path folder = options.working_directory;
    const fs::path given = fs::path(script).lexically_normal();
    if (!folder.empty() && is_contained_path(given.string()) && fs::exists(folder / given)) return script;
    if (!fs::is_regular_file(script)) return script;
    if (!folder.empty()) {
        std::string inside = fs::canonical(script).lexically_relative(fs::canonical(folder));
        if (is_contained_path(inside)) return inside;
    }
    options.files.push_back(script);
    return is_contained_path(given.string()) ? given : given.filename();
}

/// Returns the folder of an interpreter in a virtual environment or the like, which the hosts may have too, or an empty text.
std::string private_folder_of(const std::string& interpreter) {
    try {
        std::string folder = std::filesystem::absolute(path_of(interpreter)).lexically_normal().parent_path();
        return folder == "/usr/bin" || folder == "/bin" || folder == "/usr/local/bin" ? "" : folder;
    } catch (const start_failure&) {
        return "";
    }
}

}  // namespace

bundle collect_rank_program(std::vector<std::string>& argv, bundle_options options, const std::vector<std::string>& environment) {
    namespace fs = std::filesystem;
    const std::string name = fs::path(argv[0]).filename();
    std::string interpreter, command;
    if (is_python_name(name) || name == "sh" || name == "bash") {
        const bool is_relative_path = name != argv[0] && !argv[0].starts_with('/');
        command = interpreter = is_relative_path ? fs::absolute(argv[0]).lexically_normal().string() : argv[0];
        if (const std::size_t at = index_of_script(argv, is_python_name(name))) {
            const std::string shipped = ship_script(argv[at], options);
            argv[at] = shipped != argv[at] && shipped.starts_with('-') ? "./" + shipped : shipped;  // or it would be an option
        }
        if (options.has_image()) command.clear();  // the image has the interpreter, and perhaps no shell
    } else if (name != argv[0] ? fs::exists(argv[0]) : !options.has_image()) {
        const std::string path = path_of(argv[0]);
        interpreter = interpreter_of_script(path);
        if (!interpreter.empty()) command = "./" + ship_script(path, options);
    }
    if (command.empty()) return collect_program(argv[0], options);

    const auto sets_path = [](const std::string& each) { return each.starts_with("PATH="); };
    const bool has_own_path = options.has_image() || std::any_of(environment.begin(), environment.end(), sets_path);
    const std::string preferred = has_own_path ? "" : private_folder_of(interpreter);
    const std::string text = "#!/bin/sh\n" + (preferred.empty() ? "" : "PATH=" + shell_line({preferred}) + ":$PATH\n") + "command -v " +
                             shell_line({interpreter}) + " > /dev/null && exec " + shell_line({command}) + " \"$@\"\n" +
                             "printf 'peerd: this host has no %s; install it, or use --image or --conda\\n' " + shell_line({interpreter}) +
                             " >&2\nexit 127\n";
    const scratch_directory folder(fs::path(program_store::usual_directory()).replace_filename("archives"));
    const std::string starter = folder.path() + "/start-rank";
    if (!(std::ofstream(starter) << text << std::flush)) throw std::runtime_error("cannot write " + starter);
    fs::permissions(starter, fs::perms::owner_all);
    options.no_libraries = true;
    bundle all = collect_program(starter, options);
    for (bundle::blob& each : all.blobs) {
        if (each.path != starter) continue;
        each.path.clear();  // the file is about to be removed
        each.data = text;
    }
    return all;
}

}  // namespace peerd
