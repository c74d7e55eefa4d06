#include <peerd/bundles/starter.hpp>

#include <peerd/launch/process.hpp>

#include <covey/util/tool.hpp>

#include <algorithm>
#include <cctype>
#include <stdexcept>

namespace peerd {

namespace {

/// Prints Python's version and a checksum of the names in its package folders, which include the packages' versions. It imports nothing
/// that a file in the working directory could replace.
constexpr const char* python_fingerprint =
    "import os, sys\n"
    "names = sorted(n for p in sys.path if p.endswith(\"-packages\") and os.path.isdir(p) for n in os.listdir(p) if n != \"__pycache__\")\n"
    "print(\"%d.%d\" % sys.version_info[:2], int.from_bytes(os.fsencode(\" \".join(names)), \"big\") % 4294967291)";

/// One rank or task on each host is enough.
const std::string is_quiet_process = "[ \"${LOCAL_RANK:-0}${" + std::string(quiet_starter_variable) + ":-}\" != 0 ]";

std::string warning_command(const std::string& text) {
    return is_quiet_process + " || printf 'peerd: warning: %s\\n' " + shell_line({text}) + " >&2";
}

/// Shells drop other variables.
bool has_shell_name(const std::string& assignment) {
    const std::string name = assignment.substr(0, assignment.find('='));
    return std::ranges::all_of(name, [](unsigned char each) { return std::isalnum(each) != 0 || each == '_'; }) &&
           std::isdigit(static_cast<unsigned char>(assignment[0])) == 0;
}

}  // namespace

std::string module_path_for_copy(const std::string& python, const std::string& folder, const std::string& modules) try {
    // An editable install adds to sys.path, or has an import hook with a MAPPING.
    constexpr const char* find_folders =
        "import os, sys\n"
        "hooks = [m for n, m in list(sys.modules.items()) if n.startswith('__editable__')]\n"
        "found = sys.path[1:] + [os.path.dirname(p) for m in hooks for p in getattr(m, 'MAPPING', {}).values()]\n"
        "found = {os.path.relpath(os.path.realpath(p), os.path.realpath(sys.argv[1])) for p in found\n"
        "         if not p.startswith((sys.prefix + '/lib', sys.base_prefix + '/lib')) and not p.endswith('-packages') and "
        "os.path.isdir(p)}\n"
        "given = [p for p in sys.argv[2].split(':') if p]\n"
        "found = sorted(p for p in found - set(map(os.path.normpath, given)) if not p.startswith('..'))\n"
        "print(':'.join(found and found + given), end='')";
    return covey::util::tool({python, "-c", find_folders, folder, modules},
                             {.variables = {"PYTHONPATH"}, .timeout = std::chrono::seconds(30)})
        .finish(python);
} catch (const std::runtime_error&) {
    return "";  // it does not work here, so the hosts' own is meant
}

void starter_script::choose_script(const std::string& copy) {
    const std::string place = script_place_variable;
    m_lines += "covey_script=${" + place + ":-}; unset " + place + "\n[ -n \"$covey_script\" ] || covey_script=" + copy + "\ncmp -s -- " +
               chosen_script + " " + copy + " 2> /dev/null || [ $? != 1 ] || exec " + chosen_script + " \"$@\"\n";
}

void starter_script::prefer_folder(const std::string& folder, bool warns) {
    m_lines += "PATH=" + shell_line({folder}) + ":$PATH\n";
    if (!warns) return;
    m_lines +=
        "[ -d " + shell_line({folder}) + " ] || " +
        warning_command("this host lacks your virtual environment " + folder + "; send its packages with --pip, --conda or --image") + "\n";
}

void starter_script::name_virtual_environment(const std::string& folder) {
    m_lines += "[ ! -d " + shell_line({folder}) + " ] || export VIRTUAL_ENV=" + shell_line({folder}) + "\n";
}

void starter_script::choose_interpreter(const std::vector<std::string>& candidates, const std::string& wanted) {
    m_lines += "for covey_run in " + shell_line(candidates) + " ''; do command -v \"$covey_run\" > /dev/null && break; done\n" +
               "[ -n \"$covey_run\" ] || { printf 'peerd: this host has no %s; install it, or use --image or --conda\\n' " +
               shell_line({wanted}) + " >&2; exit 127; }\n";
}

void starter_script::compare_python(const std::string& python) {
    std::string own;
    try {
        own = covey::util::tool({python, "-c", python_fingerprint}, {.timeout = std::chrono::seconds(30)}).finish(python);
    } catch (const std::runtime_error&) {
        return;  // it does not work here, so the hosts' own is meant
    }
    own.erase(own.find_last_not_of('\n') + 1);
    m_lines += is_quiet_process + " || [ \"$(\"$covey_run\" -c " + shell_line({python_fingerprint}) +
               " < /dev/null 2> /dev/null)\" = " + shell_line({own}) + " ] ||\n" +
               "    printf 'peerd: warning: %s on this host has another version or other packages than your %s; %s\\n' " +
               "\"$(command -v \"$covey_run\")\" " + shell_line({python, "send yours with --pip, --conda or --image"}) + " >&2\n";
}

std::string starter_script::copy_of(const std::string& script) {
    return "\"${0%/*/*}\"/lib/" + shell_line({script.substr(script.rfind('/') + 1)});
}

std::string restore_variables(const std::vector<std::string>& environment) {
    std::vector<std::string> restored{"env", "--"};
    std::remove_copy_if(environment.begin(), environment.end(), std::back_inserter(restored), has_shell_name);
    return restored.size() > 2 ? shell_line(restored) + " " : "";
}

std::string starter_script::finish(const std::string& command, const std::vector<std::string>& environment) const {
    return "#!/bin/sh\n" + m_lines + "exec " + restore_variables(environment) + command + " \"$@\"\n";
}

}  // namespace peerd
