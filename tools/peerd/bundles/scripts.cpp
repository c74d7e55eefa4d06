#include <peerd/bundles/scripts.hpp>

#include <peerd/bundles/image.hpp>
#include <peerd/bundles/installed_tools.hpp>
#include <peerd/bundles/local_program.hpp>
#include <peerd/bundles/named_files.hpp>
#include <peerd/bundles/starter.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/launch/ranks.hpp>

#include <covey/util/tool.hpp>

#include <algorithm>
#include <array>
#include <cstdio>
#include <filesystem>
#include <sstream>
#include <utility>

namespace peerd {

namespace {

namespace fs = std::filesystem;

bool is_python_name(const std::string& path) {
    const std::string name = path.substr(path.rfind('/') + 1);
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
    if (!line.starts_with("#!") || line.ends_with('\r')) return "";  // its start explains CRLF
    std::istringstream words(line.substr(2));
    for (std::string word; words >> word;) {
        if (!word.ends_with("/env") && word[0] != '-' && word.find('=') == word.npos) return word;
    }
    return "";
}

/// Returns the absolute path of a program without following links, or an empty text.
std::string local_interpreter(const std::string& name) {
    const std::string found = name.find('/') != std::string::npos ? name : covey::util::find_in_path(name);
    return !found.empty() && fs::exists(found) ? fs::absolute(found).lexically_normal().string() : "";
}

/// Returns the folder with the programs of the active virtual or conda environment, or an empty text.
std::string active_environment() {
    for (const char* const name : {"VIRTUAL_ENV", "CONDA_PREFIX"}) {
        const char* const prefix = std::getenv(name);
        if (prefix != nullptr && *prefix == '/') return std::string(prefix) + "/bin";
    }
    return "";
}

/// Returns the path of a file relative to the folder, or an empty text if it is elsewhere. A link beside its target keeps its name.
std::string path_within(const std::string& folder, const std::string& file) {
    if (folder.empty() || !fs::is_regular_file(file)) return "";
    const fs::path real = fs::canonical(file), parent = fs::canonical(fs::absolute(file).parent_path());
    const fs::path named = real.parent_path() == parent ? parent / fs::path(file).filename() : real;
    const std::string inside = named.lexically_relative(fs::canonical(folder));
    return is_contained_path(inside) ? inside : "";
}

/// As `docker run` does, this gives the entry point the command line's arguments, or else the image's own. Returns how many words are the
/// image's.
std::size_t use_entry_point(std::vector<std::string>& argv, const layered_image& image) {
    argv.erase(argv.begin());
    const std::size_t given = argv.size();
    if (argv.empty()) argv = image.default_arguments;
    argv.insert(argv.begin(), image.entry_point.begin(), image.entry_point.end());
    if (argv.empty() || argv[0].empty())
        throw start_failure{"the image has no entry point or command; name a program after the options", 2};
    if (argv[0].find('/') != std::string::npos) argv[0] = ("/" / fs::path(image.directory) / argv[0]).lexically_normal();
    if (program_in_image(image, argv[0]).empty()) throw start_failure{"the image lacks its entry point, " + argv[0], 127};
    return argv.size() - given;
}

class command_collector {
public:
    command_collector(std::vector<std::string>& argv, bundle_options options, const job_outline& job)
        : m_argv(argv), m_options(std::move(options)), m_job(job) {}

    bundle collect() {
        add_default_interpreter(m_argv);
        use_python_of_image(m_argv, m_options);
        m_options.host_directory.empty() ? name_files() : use_host_directory();
        const std::string name = fs::path(m_argv[0]).filename(), file = find_executable();
        const bool is_interpreter = is_python_name(name) || name == "sh" || name == "bash";
        if (is_interpreter) use_interpreter();
        if (!file.empty() && m_command.empty()) find_places(file);
        if (!file.empty() && !is_interpreter && (name != m_argv[0] || !m_options.has_image())) use_executable(file);
        choose_module_path();
        return m_command.empty() ? collect_program(file.empty() || name == m_argv[0] ? m_argv[0] : file, m_options)
                                 : collect_starter_bundle(m_starter.finish(m_command, m_job.environment), m_options);
    }

private:
    bool has_own_path() const { return m_options.has_image() || value_in(m_job.environment, "PATH"); }
    std::string project() const { return m_options.working_directory.empty() ? "." : m_options.working_directory; }

    bool is_in_volume(const std::string& word) const {
        const std::string name = fs::path(word).lexically_normal();
        return std::ranges::any_of(m_job.volumes, [&name](const std::string& volume) { return name.starts_with(volume + "/"); });
    }

    /// An absolute path means the host's file, but not that of a script of the project, as in `timeout 9 node $PWD/app.js`.
    void name_files() {
        constexpr std::array<std::string_view, 8> interpreters{"sh", "bash", "zsh", "node", "ruby", "perl", "Rscript", "julia"};
        std::vector<std::string> own = m_argv;
        for (std::size_t i = 1; i < own.size(); ++i) {
            const std::string before = fs::path(own[i - 1]).filename();
            if (i < m_options.image_words) own[i].clear();
            if (const std::string inside = own[i].starts_with('/') && i != find_script(m_argv) ? path_within(project(), own[i]) : "";
                !inside.empty() && first_line_of_program(own[i]).starts_with("#!"))
                m_argv[i] = own[i] = "./" + inside;
            if (!is_python_name(before) && std::ranges::count(interpreters, before) == 0) continue;
            const std::size_t at =
                i - 1 + index_of_script({own.begin() + static_cast<std::ptrdiff_t>(i) - 1, own.end()}, is_python_name(before));
            const bool is_absolute = at >= std::max(i, m_options.image_words) && own[at].starts_with('/');
            const std::string inside = is_absolute && at != find_script(m_argv) ? path_within(project(), own[at]) : "";
            if (!inside.empty()) m_argv[at] = own[at] = "./" + inside;
        }
        m_options.named = find_named_files(own, find_script(m_argv), m_options, m_job);
    }

    /// Only a compiled program is sent.
    void use_host_directory() {
        const auto is_relative = [](const std::string& path) { return !path.starts_with('/') && !path.starts_with('~'); };
        if (!m_job.outputs.empty() || std::ranges::any_of(m_job.volumes, is_relative) || !m_options.files.empty() ||
            !m_options.working_directory.empty() || !m_options.image.empty())
            throw_failure(failure_code::bad_argument, "with --host-dir, the job has no folder of its own",
                          "leave out --files, --working-dir, --image and --output, and give each volume an absolute path");
        const bool is_path = m_argv[0].find('/') != std::string::npos && !m_argv[0].starts_with('/');
        if (is_path && (!fs::is_regular_file(m_argv[0]) || first_line_of_program(m_argv[0]).starts_with("#!")))
            m_argv.insert(m_argv.begin(), "env");
    }

    /// Returns the path of the program on this machine, or an empty text if it is the image's or missing.
    std::string find_executable() const {
        const std::string& word = m_argv[0];
        if (m_options.built && !program_in_image(*m_options.built, word).empty()) return "";
        const bool is_name = word.find('/') == std::string::npos;
        const std::string file = is_name ? covey::util::find_in_path(word) : source_of_argument(word, m_options);
        return !file.empty() && fs::exists(file) ? path_of(file) : "";
    }

    /// One rule for every language: the program runs among the job's files or the host's, if those have it.
    void find_places(const std::string& file) {
        const bool is_script = first_line_of_program(file).starts_with("#!");
        if (!m_options.libraries.empty() && !is_script) return;
        m_options.executable = file;
        if (m_options.image.empty() && m_options.libraries.empty())
            m_options.installed = describe_tool(m_argv[0], file, m_options.working_directory);
        if (!has_own_path()) m_options.installed.environment = active_environment();
    }

    void use_interpreter() {
        const bool is_python = is_python_name(m_argv[0]);
        const bool is_relative = m_argv[0].find('/') != std::string::npos && !m_argv[0].starts_with('/');
        const std::string interpreter = is_relative ? fs::absolute(m_argv[0]).lexically_normal().string() : m_argv[0];
        const std::size_t at = index_of_script(m_argv, is_python);
        if (at != 0 && at >= m_options.image_words && m_options.host_directory.empty() && !is_in_volume(m_argv[at])) {
            const std::string shipped = ship_script(m_argv[at]);
            m_argv[at] = shipped != m_argv[at] && shipped.starts_with('-') ? "./" + shipped : shipped;  // or it would be an option
        }
        if (m_options.has_image()) return;  // the image has the interpreter, and perhaps no shell
        if (!is_python && !m_job.has_ranks && (has_own_path() || active_environment().empty())) return;
        std::vector<std::string> candidates{interpreter};
        if (is_python && !has_own_path()) candidates.insert(candidates.begin(), local_interpreter(interpreter));
        if (!m_job.has_ranks) candidates.push_back(is_python ? "python3" : fs::path(interpreter).filename());
        choose_interpreter(interpreter, candidates);
        m_command = starter_script::chosen_interpreter;
    }

    void use_executable(const std::string& path) {
        if (const std::string line = first_line_of_program(path); m_job.has_ranks && line.starts_with("#!") && line.ends_with('\r'))
            throw start_failure{path + " has CRLF line ends; convert them to LF", 126};
        const std::string interpreter = interpreter_of_script(path);
        if (!first_line_of_program(path).starts_with("#!")) return;
        const bool is_own = m_argv[0].find('/') != std::string::npos && m_options.installed.path.empty();
        const bool is_among_files = (is_own || m_job.has_ranks) && m_options.host_directory.empty() && !is_in_volume(m_argv[0]);
        if (is_among_files) m_options.executable_destination = fs::path(ship_script(is_own ? m_argv[0] : path)).lexically_normal();
        const bool has_environment = !has_own_path() && (is_python_name(interpreter) || !active_environment().empty());
        if (interpreter.empty() || (!m_job.has_ranks && !has_environment)) return;
        if (is_among_files) {
            m_starter.choose_script(shell_line({"./" + m_options.executable_destination}));
            m_options.executable.clear();  // the host's own comes first, if it is an installed tool
        } else {
            m_options.script = {path, ""};
            m_starter.choose_script(starter_script::copy_of(path));
        }
        m_command = starter_script::chosen_script;
        choose_interpreter(interpreter, {interpreter});
    }

    void choose_interpreter(const std::string& name, const std::vector<std::string>& candidates) {
        const std::string python = is_python_name(name) && !has_own_path() ? local_interpreter(name) : "";
        const std::string folder = !python.empty() ? fs::path(python).parent_path().string() : has_own_path() ? "" : active_environment();
        if (!folder.empty() && !is_standard_folder(folder)) m_starter.prefer_folder(folder, python.empty());
        if (const char* const active = std::getenv("VIRTUAL_ENV"); active != nullptr && folder == active_environment())
            m_starter.name_virtual_environment(active);
        m_starter.choose_interpreter(candidates, name);
        if (python.empty()) return;
        m_python = python;
        m_starter.compare_python(python);
    }

    /// Returns the Python of this machine that the job runs, or finds in its PATH, or an empty text.
    std::string python_of_job() const {
        if (!m_python.empty()) return m_python;
        const bool gets_environment = !m_command.empty() || !m_options.installed.path.empty();
        if (!gets_environment || fs::path(m_argv[0]).filename() == "uv") return "";  // uv installs the job's copy
        std::istringstream folders(std::string(value_in(m_job.environment, "PATH").value_or(active_environment())));
        for (std::string each; std::getline(folders, each, ':');) {
            if (std::error_code unreadable; each.starts_with('/') && fs::exists(each + "/python3", unreadable)) return each + "/python3";
        }
        return "";
    }

    void choose_module_path() {
        const std::optional<std::string> given = value_in(m_job.environment, "PYTHONPATH");
        const char* const own = std::getenv("PYTHONPATH");
        if (own != nullptr && *own != '\0' && !given && !m_python.empty())
            std::fputs("peerd: warning: the job does not get your PYTHONPATH; pass it with --env PYTHONPATH\n", stderr);
        const std::string python = m_options.working_directory.empty() || m_options.has_image() ? "" : python_of_job();
        const std::string modules = python.empty() ? "" : module_path_for_copy(python, m_options.working_directory, given.value_or(""));
        if (modules.empty()) return;
        std::erase_if(m_job.environment, [](const std::string& each) { return each.starts_with("PYTHONPATH="); });
        m_job.environment.push_back("PYTHONPATH=" + modules);
    }

    /// Makes sure that the working directory has the script, and returns its path there. One that is not here may be the image's.
    std::string ship_script(const std::string& script) {
        const fs::path folder = m_options.working_directory;
        const fs::path given = fs::path(script).lexically_normal();
        const bool is_contained = is_contained_path(given.string());
        if (!folder.empty() && is_contained && fs::exists(folder / given)) {
            if (fs::is_regular_file(folder / given)) m_options.script = {folder / given, given};  // .gitignore may name it
            return script;
        }
        if (!fs::is_regular_file(script)) return script;
        const std::string inside = folder.empty() && is_contained ? "" : path_within(project(), script);
        if (!inside.empty() || is_contained) {
            m_options.script = {script, !inside.empty() ? inside : given.string()};
            return m_options.script.destination;
        }
        m_options.script = {};
        m_options.files.push_back(script);
        return given.filename();
    }

    std::vector<std::string>& m_argv;
    bundle_options m_options;
    const job_outline& m_job;
    starter_script m_starter;
    std::string m_python;   // of this machine, if the command or its #! line names one
    std::string m_command;  // empty: there is no starter
};

}  // namespace

std::size_t find_script(const std::vector<std::string>& argv) {
    const std::string name = fs::path(argv[0]).filename();
    return is_python_name(name) || name == "sh" || name == "bash" ? index_of_script(argv, is_python_name(name)) : 0;
}

void use_python_of_image(std::vector<std::string>& argv, bundle_options& options) {
    if (!options.has_image()) return;
    const bool has_entry_point = argv[0] == entry_point_word;
    options.built = build_image(options, has_entry_point);
    if (has_entry_point) options.image_words = use_entry_point(argv, *options.built);
    const auto has = [&options](const std::string& name) { return !program_in_image(*options.built, name).empty(); };
    if (has(argv[0])) return;
    const std::string file = is_python_name(argv[0]) ? "" : local_interpreter(argv[0]);
    const std::string interpreter = is_python_name(argv[0]) ? argv[0] : file.empty() ? "" : interpreter_of_script(file);
    if (interpreter.empty() || has(interpreter)) return;
    const std::string python = !is_python_name(interpreter) ? "" : has("python3") ? "python3" : has("python") ? "python" : "";
    if (python.empty() && !options.built->has_base) return;
    if (python.empty()) throw start_failure{"the image has no " + interpreter + "; choose one that has it, or add it with --conda", 127};
    std::fprintf(stderr, "peerd: the %s of the image or packages runs in place of %s\n", python.c_str(), interpreter.c_str());
    if (!file.empty()) argv.insert(argv.begin() + 1, argv[0].find('/') != std::string::npos ? argv[0] : file);
    argv[0] = python;
}

std::string locate_local_script(std::vector<std::string>& argv, const bundle_options& options, bool has_other_hosts) {
    const std::size_t at = find_script(argv);
    if (at == 0 || at < options.image_words || !fs::is_regular_file(argv[at])) return "";
    std::string& script = argv[at];
    const std::string folder = has_other_hosts && !options.working_directory.empty() ? options.working_directory : ".";
    const bool is_valid = is_contained_path(fs::path(script).lexically_normal().string()) && fs::exists(fs::path(folder) / script);
    const std::string inside = is_valid ? script : path_within(folder, script);
    if (options.image.empty()) {
        if (!is_valid && folder != ".") script = fs::absolute(script);
        return "";
    }
    const bool starts_in_image = options.working_directory.empty() && options.files.empty() && options.built->directory.size() > 1;
    if (is_valid && !starts_in_image) return "";
    script = inside.empty() ? fs::canonical(script).string() : launching::folder_in_image + ("/work/" + inside);
    return inside.empty() ? script : "";
}

bundle collect_command_line(std::vector<std::string>& argv, bundle_options options, const job_outline& job) {
    return command_collector(argv, std::move(options), job).collect();
}

}  // namespace peerd
