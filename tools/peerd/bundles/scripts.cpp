#include <peerd/bundles/scripts.hpp>

#include <peerd/bundles/image.hpp>
#include <peerd/bundles/installed_tools.hpp>
#include <peerd/bundles/local_program.hpp>
#include <peerd/bundles/named_files.hpp>
#include <peerd/bundles/path_warnings.hpp>
#include <peerd/bundles/program_store.hpp>
#include <peerd/bundles/starter.hpp>
#include <peerd/bundles/unsent_inputs.hpp>
#include <peerd/launch/ranks.hpp>

#include <covey/util/text.hpp>
#include <covey/util/tool.hpp>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <sstream>
#include <utility>

#include <unistd.h>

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

/// `path` is absolute, or relative to the image's working directory. Warns if this machine has another file at a relative one.
bool prefers_file_of_image(const bundle_options& options, const std::string& path) {
    if (options.image.empty()) return false;
    const held_folder root = unpack_image(*options.built);
    const std::string inside = path.starts_with('/') ? path : options.built->directory + "/" + path;
    const std::string own = root.path + covey::detail::images::resolve_in(root.path, inside);
    if (!path.starts_with('/') && fs::is_regular_file(own) && fs::is_regular_file(path) && hash_of_file(own) != hash_of_file(path))
        std::fprintf(stderr, "peerd: warning: the image's %s runs, which differs from yours; send yours with --files or --working-dir\n",
                     covey::util::printable(path).c_str());
    return fs::exists(own);
}

/// Returns the path of a file relative to the folder, or an empty text if it is elsewhere. A link beside its target keeps its name.
std::string path_within(const std::string& folder, const std::string& file) {
    if (folder.empty() || !fs::is_regular_file(file)) return "";
    const fs::path real = fs::canonical(file), parent = fs::canonical(fs::absolute(file).parent_path());
    const fs::path named = real.parent_path() == parent ? parent / fs::path(file).filename() : real;
    const std::string inside = named.lexically_relative(fs::canonical(folder));
    return is_contained_path(inside) ? inside : "";
}

/// `used` is the path by which the script runs.
void warn_of_followed_link(const std::string& script, const std::string& used) {
    if (!fs::is_symlink(script)) return;
    const bool keeps_name = fs::path(script).filename() == fs::path(used).filename();
    if (keeps_name && fs::equivalent(fs::canonical(script).parent_path(), fs::absolute(script).parent_path())) return;
    std::fprintf(stderr, "peerd: warning: the link %s runs as its target, %s; a relative path in --working-dir keeps a link's name\n",
                 list_of_names({script}).c_str(), list_of_names({used}).c_str());
}

/// Also finds one after a wrapper such as env.
bool has_login_shell(const std::vector<std::string>& words) {
    bool is_option = false, is_value = false;
    for (const std::string& word : words) {
        if (std::exchange(is_value, false)) continue;
        if (is_option && word.starts_with('-')) {
            if (word.starts_with("--") ? word == "--login" : word.find('l') != std::string::npos) return true;
            is_value = word.ends_with('o') || word.ends_with('O');
            is_option = word != "--noprofile";
        } else {
            const std::string name = fs::path(word).filename();
            is_option = name == "sh" || name == "bash" || name == "dash" || name == "ksh" || name == "zsh";
        }
    }
    return false;
}

void warn_of_login_shell(const std::vector<std::string>& argv, const bundle_options& options) {
    if (options.pip.empty() && options.conda.empty()) return;
    std::vector<std::string> first;
    const std::string line = first_line_of_program(argv[0]);
    std::istringstream words(line.starts_with("#!") ? line.substr(2) : "");
    for (std::string word; words >> word;) first.push_back(word);
    const auto names_packages = [](const std::string& word) { return word.find(launching::packages_path) != std::string::npos; };
    if ((!has_login_shell(argv) && !has_login_shell(first)) || std::ranges::any_of(argv, names_packages)) return;
    std::fputs("peerd: warning: a login shell may reset PATH, so that programs run without --pip or --conda; leave out -l or --login\n",
               stderr);
}

/// Returns the words of a command and of the shell scripts that it names, without lines of comment.
std::vector<std::string> words_with_scripts(const std::vector<std::string>& argv, const bundle_options& options) {
    constexpr std::size_t max_bytes = 1 << 16;
    std::string text;
    const std::size_t script = is_python_name(argv[0]) ? 0 : find_script(argv);
    for (std::size_t i = 0; i < argv.size() && text.size() < max_bytes; ++i) {
        text.append(argv[i]).push_back('\n');
        const std::string file = source_of_argument(argv[i], options);
        if (std::error_code missing; !fs::is_regular_file(file, missing) || access(file.c_str(), R_OK) != 0) continue;
        if (i == 0 ? interpreter_of_script(file).ends_with("sh") : i == script || file.ends_with(".sh"))
            text.append(covey::detail::images::read_text(file, max_bytes)).push_back('\n');
    }
    std::ranges::replace_if(text, [](char each) { return std::string_view("=;&|()`'\"").find(each) != std::string_view::npos; }, ' ');
    std::vector<std::string> found;
    std::istringstream lines(text);
    for (std::string line; std::getline(lines, line);) {
        std::istringstream words(line);
        for (std::string word; words >> word && word[0] != '#';) found.push_back(word);
    }
    return found;
}

/// As in `timeout 9 /home/me/venv/bin/python`. Only the command's first word is replaced by the packages' Python.
void warn_of_other_python(const std::vector<std::string>& argv, const bundle_options& options) {
    if ((options.pip.empty() && options.conda.empty()) || !options.image.empty() || is_python_name(argv[0])) return;
    for (const std::string& word : words_with_scripts(argv, options)) {
        std::error_code missing;
        if (word == argv[0] || word.find('/') == std::string::npos || word.starts_with(launching::packages_path)) continue;
        if (!fs::is_regular_file(word, missing)) continue;
        const fs::path folder = fs::path(word).parent_path();
        const bool is_in_environment = word.starts_with('/') && folder.filename() == "bin" && fs::exists(folder / "../pyvenv.cfg", missing);
        if (!is_python_name(word) && !is_in_environment) continue;
        std::fprintf(stderr, "peerd: warning: %s does not use the packages of --pip or --conda; name programs without their folder\n",
                     list_of_names({word}).c_str());
        return;
    }
}

/// Whether a search path names a folder of the project.
bool leads_into_project(const std::string& list, const bundle_options& options) {
    std::error_code missing;
    const fs::path project = fs::canonical(options.working_directory.empty() ? "." : options.working_directory, missing);
    std::istringstream parts(list);
    for (std::string each; std::getline(parts, each, ':');) {
        if (each.empty()) continue;
        const std::string inside = fs::canonical(source_of_argument(each, options), missing).lexically_relative(project);
        if (!missing && (inside == "." || is_contained_path(inside))) return true;
    }
    return false;
}

/// As `docker run` does, this gives the entry point the command line's arguments, or else the image's own.
void use_entry_point(std::vector<std::string>& argv, const layered_image& image) {
    argv.erase(argv.begin());
    if (argv.empty()) argv = image.default_arguments;
    argv.insert(argv.begin(), image.entry_point.begin(), image.entry_point.end());
    if (argv.empty() || argv[0].empty())
        throw start_failure{"the image has no entry point or command; name a program after the options", 2};
    if (argv[0].find('/') != std::string::npos) argv[0] = ("/" / fs::path(image.directory) / argv[0]).lexically_normal();
    if (program_in_image(image, argv[0]).empty()) throw start_failure{"the image lacks its entry point, " + argv[0], 127};
}

class command_collector {
public:
    command_collector(std::vector<std::string>& argv, bundle_options options, const job_outline& job)
        : m_argv(argv), m_options(std::move(options)), m_job(job) {}

    bundle collect() {
        add_default_interpreter(m_argv);
        use_python_of_image(m_argv, m_options);
        const std::string name = fs::path(m_argv[0]).filename();
        m_options.named = find_named_files(m_argv, find_script(m_argv), m_options, m_job);
        const std::string file = find_executable();
        const bool is_interpreter = is_python_name(name) || name == "sh" || name == "bash";
        if (is_interpreter) use_interpreter();
        if (!file.empty() && m_command.empty()) find_places(file);
        if (!file.empty() && !is_interpreter && (name != m_argv[0] || !m_options.has_image())) use_executable(file);
        const bool is_script_of_ranks = m_job.has_ranks && m_command == starter_script::chosen_script;  // ship_script prefers the inner one
        if (!file.empty() && !is_script_of_ranks) warn_of_outer_program(m_argv[0], m_options);
        warn_of_unsent_module_path();
        bundle sent = m_command.empty() ? collect_program(file.empty() || name == m_argv[0] ? m_argv[0] : file, m_options)
                                        : collect_starter_bundle(m_starter.finish(m_command, m_job.environment), m_options);
        warn_of_original_paths(m_argv, m_options, m_job, sent);
        warn_of_original_modules();
        warn_of_unsent_folders(m_argv, m_options, m_job, sent);
        report_unsent_inputs(m_argv, m_options, m_job, sent);
        warn_of_login_shell(m_argv, m_options);
        warn_of_other_python(m_argv, m_options);
        return sent;
    }

private:
    bool has_own_path() const { return m_options.has_image() || value_in(m_job.environment, "PATH"); }

    /// Returns the path of the program on this machine, or an empty text if it is the image's or missing.
    std::string find_executable() const {
        const std::string& word = m_argv[0];
        if (m_options.built && !program_in_image(*m_options.built, word).empty()) return "";
        const bool is_name = word.find('/') == std::string::npos;
        const std::string file = is_name ? covey::util::find_in_path(word) : fs::exists(word) ? word : source_of_argument(word, m_options);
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
        if (is_script && m_options.installed.path.empty()) warn_if_apart_from_files(file);
        if (is_script && !path_in_working_directory(m_argv[0]).empty() && m_argv[0].find('/') != std::string::npos &&
            !path_within(m_options.working_directory, file).empty() && fs::equivalent(file, source_of_argument(m_argv[0], m_options)))
            m_options.named.push_back(m_argv[0]);  // .gitignore may name it
    }

    /// If --files sends neighbours of the script, it may look for them beside itself. Adding it would change what `*` matches.
    void warn_if_apart_from_files(const std::string& script) const {
        if (!m_options.working_directory.empty() || m_argv[0].find('/') == std::string::npos) return;
        const auto keeps_path = [](const std::string& each) {
            std::error_code missing;
            return !path_within(".", each).empty() || (fs::is_directory(each, missing) && is_contained_path(fs::relative(each).string()));
        };
        const std::string name = path_in_working_directory(script.starts_with('/') ? path_within(".", script) : script);
        const auto holds_it = [&name](const std::string& folder) { return folder == "." || name.starts_with(folder + "/"); };
        if (name.empty() || std::ranges::any_of(m_job.volumes, holds_it) || std::ranges::any_of(m_job.outputs, holds_it)) return;
        const auto sends_it = [&script](const std::string& each) {
            std::error_code missing;
            const std::string source = each.substr(0, each.find('='));
            return fs::equivalent(source, script, missing) || (fs::is_directory(source, missing) && !path_within(source, script).empty());
        };
        if (std::ranges::none_of(m_options.files, keeps_path) || std::ranges::any_of(m_options.files, sends_it)) return;
        std::fprintf(stderr, "peerd: the script runs apart from its --files; if it needs them beside itself, add --files %s\n",
                     list_of_names({name}).c_str());
    }

    void use_interpreter() {
        const bool is_python = is_python_name(m_argv[0]);
        const bool is_relative = m_argv[0].find('/') != std::string::npos && !m_argv[0].starts_with('/');
        const std::string interpreter = is_relative ? fs::absolute(m_argv[0]).lexically_normal().string() : m_argv[0];
        const std::size_t at = index_of_script(m_argv, is_python);
        const bool needs_copy = at != 0 && place_script(m_argv[at]);
        if (m_options.has_image() && !needs_copy) return;  // the image has the interpreter, and perhaps no shell
        if (!is_python && !needs_copy && !m_job.has_ranks && (has_own_path() || active_environment().empty())) return;
        std::vector<std::string> candidates{interpreter};
        if (is_python && !has_own_path()) candidates.insert(candidates.begin(), local_interpreter(interpreter));
        if (!m_job.has_ranks) candidates.push_back(is_python ? "python3" : fs::path(interpreter).filename());
        choose_interpreter(interpreter, candidates);
        if (needs_copy) m_starter.fall_back_to_copy(at, m_argv[at]);
        m_command = starter_script::chosen_interpreter;
    }

    void use_executable(const std::string& path) {
        if (const std::string line = first_line_of_program(path); m_job.has_ranks && line.starts_with("#!") && line.ends_with('\r'))
            throw start_failure{path + " has CRLF line ends; convert them to LF", 126};
        const std::string interpreter = interpreter_of_script(path);
        if (interpreter.empty()) return warn_of_inner_python();
        if (m_job.has_ranks) {
            m_starter.choose_script(shell_line({"./" + ship_script(path)}));
            m_options.executable.clear();  // it is among the files now, but the host's own comes first
        } else if (!has_own_path() && (is_python_name(interpreter) || !active_environment().empty())) {
            m_options.script = {path, ""};
            m_starter.choose_script(starter_script::copy_of(path));
        } else {
            return;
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

    /// False if the command takes care of PYTHONPATH itself.
    bool mentions_python() const {
        const auto is_python = [](const std::string& word) {
            if (is_python_name(word)) return true;
            const std::string file = word.find('/') == std::string::npos ? covey::util::find_in_path(word) : word;
            std::error_code missing;
            return fs::is_regular_file(file, missing) && access(file.c_str(), R_OK | X_OK) == 0 &&
                   is_python_name(interpreter_of_script(file));
        };
        const std::vector<std::string> words = words_with_scripts(m_argv, m_options);
        if (std::ranges::count(words, std::string("PYTHONPATH")) != 0) return false;
        return !m_options.pip.empty() || std::ranges::any_of(words, is_python);
    }

    void warn_of_unsent_module_path() const {
        const char* const modules = std::getenv("PYTHONPATH");
        if (modules == nullptr || *modules == '\0' || value_in(m_job.environment, "PYTHONPATH")) return;
        // A wrapper, an image or packages may choose another Python, to which only the modules of the project matter.
        if (!m_python.empty() || (leads_into_project(modules, m_options) && mentions_python()))
            std::fputs("peerd: warning: the job does not get your PYTHONPATH; pass it with --env PYTHONPATH\n", stderr);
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

    void warn_of_original_modules() const {
        if (m_options.working_directory.empty() || m_options.has_image()) return;
        const std::string python = python_of_job(), modules(value_in(m_job.environment, "PYTHONPATH").value_or(""));
        if (!python.empty()) warn_of_editable_install(python, m_options.working_directory, modules);
    }

    /// As in `./wrapper python train.py`.
    void warn_of_inner_python() const {
        const auto is_python = [](const std::string& word) { return word.find('/') == std::string::npos && is_python_name(word); };
        if (has_own_path() || active_environment().empty() || !m_options.installed.path.empty() || std::ranges::none_of(m_argv, is_python))
            return;
        std::fputs("peerd: warning: the job's python is the hosts' own, not that of your virtual environment; use --env PATH or --pip\n",
                   stderr);
    }

    /// Returns true if the job keeps its working directory and prefers the host's own script, so that the starter needs a copy.
    bool place_script(std::string& script) {
        const std::string name = fs::path(script).lexically_normal();
        const auto holds_it = [&name](const std::string& volume) { return name.starts_with(volume + "/"); };
        if (std::ranges::any_of(m_job.volumes, holds_it)) return false;
        const bool has_files = !m_options.files.empty() || !m_options.working_directory.empty();
        const auto names_it = [&script](const std::string& file) {
            return fs::exists(file) && fs::exists(script) && fs::equivalent(file, script);
        };
        const bool is_sent = !path_within(m_options.working_directory, script).empty() || std::ranges::any_of(m_options.files, names_it);
        if (!m_job.has_ranks && !(has_files && is_contained_path(name)) && !is_sent) {
            if (!fs::is_regular_file(script) || prefers_file_of_image(m_options, name)) return false;
            m_options.script = {script, ""};
            if (m_options.image.empty()) return true;
        }
        const std::string shipped = ship_script(script);
        script = shipped != script && shipped.starts_with('-') ? "./" + shipped : shipped;  // or it would be an option
        return false;
    }

    /// Makes sure that the working directory has the script, and returns its path there. One that is not here must be on the hosts.
    std::string ship_script(const std::string& script) {
        const fs::path folder = m_options.working_directory;
        const fs::path given = fs::path(script).lexically_normal();
        const bool is_contained = is_contained_path(given.string());
        if (!folder.empty() && is_contained && fs::exists(folder / given)) {
            if (fs::is_regular_file(folder / given)) m_options.script = {folder / given, given};  // .gitignore may name it
            return script;
        }
        if (!fs::is_regular_file(script)) return script;
        const std::string inside = path_within(folder, script);
        if (!inside.empty()) warn_of_followed_link(script, inside);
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
    if (has_entry_point) use_entry_point(argv, *options.built);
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
    if (!has_other_hosts) warn_of_login_shell(argv, options);
    if (!has_other_hosts) warn_of_other_python(argv, options);
    const std::size_t at = find_script(argv);
    if (at == 0 || !fs::is_regular_file(argv[at])) return "";
    std::string& script = argv[at];
    const std::string folder = has_other_hosts && !options.working_directory.empty() ? options.working_directory : ".";
    const bool is_valid = is_contained_path(fs::path(script).lexically_normal().string()) && fs::exists(fs::path(folder) / script);
    const std::string inside = is_valid ? script : path_within(folder, script);
    if (options.image.empty()) {
        if (!is_valid && folder != ".") script = fs::absolute(script);
        return "";
    }
    const bool starts_in_image = options.working_directory.empty() && options.files.empty() && options.built->directory.size() > 1;
    if ((is_valid && !starts_in_image) || prefers_file_of_image(options, script)) return "";
    if (!is_valid) warn_of_followed_link(script, inside.empty() ? fs::canonical(script).string() : inside);
    script = inside.empty() ? fs::canonical(script).string() : launching::folder_in_image + ("/work/" + inside);
    return inside.empty() ? script : "";
}

bundle collect_command_line(std::vector<std::string>& argv, bundle_options options, const job_outline& job) {
    return command_collector(argv, std::move(options), job).collect();
}

}  // namespace peerd
