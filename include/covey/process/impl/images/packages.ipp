// conda and pip. Each step fills one new folder below /covey-env, where bubblewrap shows it, and that folder becomes a layer.
#include <covey/process/detail/image_builder.hpp>
#include <covey/process/detail/image_inputs.hpp>
#include <covey/process/impl/images/local_inputs.hpp>
#include <covey/process/impl/images/python_project.hpp>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <set>
#include <utility>

#include <unistd.h>

namespace covey::detail::images {

namespace {

/// Copies the running interpreter with its standard library, its shared libraries and pip, but without other packages.
constexpr const char* copy_python_script = R"py(import sys
del sys.path[0]
import glob, importlib.util, os, re, shutil, subprocess, sysconfig
to, name, stdlib = sys.argv[1], "python%d.%d" % sys.version_info[:2], os.path.dirname(os.__file__)
copy = os.path.join(to, getattr(sys, "platlibdir", "lib"), name)
unused = {"site-packages", "dist-packages", "sitecustomize.py", "test", "idlelib", "EXTERNALLY-MANAGED"}
def ignore(folder, names):
    return [n for n in names if folder == stdlib and n in unused or re.search(r"\.(a|opt-\d\.pyc)$|^libpython", n)]
shutil.copytree(stdlib, copy, ignore=ignore, ignore_dangling_symlinks=True)
if os.path.isdir(sysconfig.get_path("include")):
    shutil.copytree(sysconfig.get_path("include"), f"{to}/include/{name}")
pip = importlib.util.find_spec("pip")
if pip and pip.origin:
    shutil.copytree(os.path.dirname(pip.origin), f"{copy}/pip", dirs_exist_ok=True)
libraries = f"{to}/{sys.argv[2]}"
os.mkdir(f"{to}/bin"), os.mkdir(libraries)
program = os.path.realpath(getattr(sys, "_base_executable", sys.executable))
shutil.copy2(program, f"{to}/bin/{name}")
os.symlink(name, f"{to}/bin/python3"), os.symlink(name, f"{to}/bin/python")
listed = subprocess.run(["ldd", program, *glob.glob(f"{stdlib}/lib-dynload/*.so")], capture_output=True, text=True).stdout
for library, path in dict(re.findall(r"^\t([^/\s]+) => (/.*) \(0x", listed, re.M)).items():
    if not re.match(r"ld-|lib(c|m|mvec|dl|rt|pthread|resolv|util|anl)\.", library):
        shutil.copy2(path, f"{libraries}/{library}")
)py";

using launching::mount_kind;

/// The launch of an installer.
struct installation : launching::launch_request {
    /// The installer fills `prefix`, which `pack` then turns into a layer of `entry`.
    installation(const std::string& prefix, std::string its_entry) : entry(std::move(its_entry)) {
        folder = entry + ".private";
        make_directories(folder);
        make_directories(entry + ".tree" + prefix);
        mounts[prefix] = {mount_kind::writable, entry + ".tree" + prefix};
    }

    void share(const std::string& path, mount_kind kind) {
        if (path.size() > 1 && path.starts_with('/')) mounts[path] = {kind, path};
    }

    std::string run(const build_context& context, const words& program, const std::string& failure, tool_output output) const {
        launching::launch made = launching::derive_launch(*this, launching::inspect_host());
        launching::create_files(made);
        launching::wrapping how{.directory = made.directory};
        how.variables.insert(made.variables.extract("LD_LIBRARY_PATH"));
        how.variables.insert(made.variables.extract("LD_PRELOAD"));
        words command = launching::bubblewrap_command(made.view.value(), how);
        command.insert(command.end(), program.begin(), program.end());
        words changes = launching::variables_named("");
        for (std::string& each : launching::assignments_of(made.variables)) changes.push_back(std::move(each));
        return context.run(command, failure, output, ".", changes);
    }

    layered_image pack(const build_context& context) const {
        layered_image result;
        result.layers.push_back(pack_layer(context, entry + ".tree", entry));
        return result;
    }

    std::string entry;
};

/// Passes this host's proxies, passwords and settings of pip into an image, with the certificates and folders that they name, and the
/// variables in `also`.
void share_pip_settings(installation& inside, const std::set<std::string>& also) {
    std::string settings;
    for (const std::string& each : host_variables()) {
        const std::string name = name_of_variable(each);
        const bool is_setting = name.starts_with("PIP_") || name.starts_with("UV_INDEX") || name == "UV_DEFAULT_INDEX" ||
                                name == "UV_NATIVE_TLS" || name == "UV_SYSTEM_CERTS" || name.ends_with("_CA_BUNDLE") ||
                                name == "SSL_CERT_FILE" || name == "NETRC";
        if (is_setting) settings.append(each).append("\n");
        const bool is_kept = is_setting || name.ends_with("_PROXY") || name.ends_with("_proxy") || also.contains(name);
        if (is_kept && !launching::value_in(inside.image->variables, name)) inside.environment.push_back(each);
    }
    for (const auto& [place, file] : pip_settings()) {
        inside.mounts[place].source = absolute_path(file);
        settings += read_text(file, 1 << 16) + "\n";
        if (place == chosen_pip_settings) inside.environment.push_back("PIP_CONFIG_FILE=" + place);
    }
    for (const std::string& word : split(settings, "= \t\r\n")) {
        if (!word.starts_with("/dev/")) inside.share(word.starts_with("file://") ? word.substr(7) : word, mount_kind::read_only);
    }
    inside.mounts["/tmp/.netrc"].source = variable_or("HOME") + "/.netrc";
    inside.environment.emplace_back("HOME=/tmp");
}

/// Without a base, the hosts may have another Python or none, so the image gets this machine's.
void add_host_python(const build_context& context, layered_image& to, const std::string& python) {
    const std::string prefix = std::string(prepared_image::packages_path) + "/python";
    const std::string failure = "cannot copy this machine's Python for pip";
    const std::string identity = context.run({python, "-ISc", "import os, sys; print(os.__file__, sys.version)"}, failure);
    const layer_maker copy = [&](const std::string& folder) {
        context.report("copying this machine's Python");
        make_directories(folder + ".tree" + prefix);
        const std::string libraries = launching::private_library_folder();
        context.run({python, "-c", copy_python_script, folder + ".tree" + prefix, libraries}, failure, tool_output::shown);
        layered_image result = installation(prefix, folder).pack(context);
        result.set_variable("LD_LIBRARY_PATH", "$ORIGIN/../" + libraries);
        return result;
    };
    const layered_image added =
        cached_build(context, hash_of_fields({"python", identity, copy_python_script}), context.options().rebuilds, copy);
    add_layers(to, added);
    to.prepend("PATH", prefix + "/bin");
    to.prepend("LD_LIBRARY_PATH", added.variable("LD_LIBRARY_PATH"));
}

std::string joined(const words& all) {
    std::string text;
    for (const std::string& each : all) text.append(text.empty() ? "" : " ").append(each);
    return text;
}

/// Any other arguments than the list of a project are those of pip. `may_choose_python`: the image has none yet.
python_project read_project(const build_context& context, const words& arguments, bool may_choose_python) {
    python_project project;
    project.arguments = arguments;
    if (arguments.size() < 2 || (arguments[0] != "-r" && arguments[0] != "--requirement") || !is_python_project(arguments[1]))
        return project;
    const auto is_choice = [](const std::string& word) {
        return word.starts_with("--extra=") || word.starts_with("--group=") || word.starts_with("--no-group=");
    };
    if (!std::all_of(arguments.begin() + 2, arguments.end(), is_choice)) return project;
    words command{"python3", "-c", read_project_script, absolute_path(arguments[1])};
    command.insert(command.end(), arguments.begin() + 2, arguments.end());
    if (may_choose_python) command.emplace_back("choose");
    const std::string failure = "cannot find the packages of " + arguments[1];
    const words fields = split(context.run(command, failure), {"\0", 1});
    constexpr std::size_t first_argument = 5;
    if (fields.size() < first_argument) throw image_error(failure + ": python3 has not printed them");
    return {fields[0] == "uv", fields[1], fields[2], fields[3], fields[4], {fields.begin() + first_argument, fields.end()}};
}

/// Returns the arguments with which pip would read the same local files.
words local_packages_of(const python_project& project) {
    if (!project.needs_uv) return project.arguments;
    words found;
    for (const package_input& each : scan_package_list(project.exported)) found.push_back(std::filesystem::path(project.top) / each.path);
    return found;
}

/// Returns what activation sets, apart from the state of the shell and what the installer's own launch has set.
words activated_variables(const std::string& printed) {
    const words before = host_variables();
    words added = split(printed, {"\0", 1});
    std::erase_if(added, [&](const std::string& each) {
        const std::string name = name_of_variable(each);
        const bool is_of_shell = name == "PATH" || name == "PWD" || name == "OLDPWD" || name == "SHLVL" || name == "PS1" ||
                                 name.starts_with('_') || name.starts_with("CONDA_") || name.starts_with("MAMBA_");
        const bool is_of_launch = name == "TMPDIR" || name == "HOME" || name == "USER" || name == "LOGNAME";
        return is_of_shell || is_of_launch || name == each || name.find('\n') != std::string::npos ||
               std::binary_search(before.begin(), before.end(), each);
    });
    return added;
}

}  // namespace

void add_conda(const build_context& context, layered_image& to, const words& arguments) {
    const std::string prefix = std::string(prepared_image::packages_path) + "/conda";
    if (to.variable("CONDA_PREFIX") == prefix) throw image_error("an image has one conda environment; name all its packages in one step");
    const layer_maker install = [&](const std::string& folder) {
        const std::string failure = "cannot install with micromamba (" + joined(arguments) + ")";
        const std::string program = require_tool("micromamba", failure);
        context.report("installing with micromamba: " + joined(arguments));
        // micromamba wants to create the prefix itself.
        installation on_host(prepared_image::packages_path, folder);
        on_host.temporary = on_host.folder + "/installer";  // micromamba fails if the host's TMPDIR does not exist
        make_directories(on_host.temporary);
        on_host.environment = {"PYTHONPATH", "PYTHONNOUSERSITE=1", "LD_PRELOAD"};
        words command{program, "create", "--yes", "--always-copy", "--prefix", prefix};
        command.insert(command.end(), arguments.begin(), arguments.end());
        on_host.run(context, command, failure, tool_output::shown);
        const std::string printed = on_host.run(context, {program, "run", "--prefix", prefix, "env", "-0"}, failure, tool_output::returned);
        layered_image result = on_host.pack(context);
        result.environment = activated_variables(printed);
        return result;
    };
    const std::string key = hash_of_fields({"conda", local_inputs(arguments, "", conda_settings()).finish_key()});
    const layered_image added = cached_build(context, key, context.options().rebuilds, install);
    add_layers(to, added);
    for (const std::string& each : added.environment) to.set_variable(name_of_variable(each), each.substr(each.find('=') + 1));
    to.prepend("PATH", prefix + "/bin");
    to.set_variable("CONDA_PREFIX", prefix);
}

bool is_python_project(const std::string& file) {
    const std::string name = file.substr(file.rfind('/') + 1);
    if (type_of_target(file) != S_IFREG) return false;
    if (name == "uv.lock" || name.ends_with(".py") || (name.ends_with(".toml") && !name.starts_with("pylock."))) return true;
    const std::string start = read_text(file, 1 << 16);
    return start.starts_with("#!") && start.find("\n# /// script") != std::string::npos;
}

void add_pip(const build_context& context, layered_image& to, const words& arguments) {
    held_folder root = unpack(context, to);
    const auto find_python = [&] {
        const std::string found = find_program(to, root.path, "python3");
        return found.empty() ? find_program(to, root.path, "python") : found;
    };
    const bool needs_python = find_python().empty() && !to.has_base;
    const python_project project = read_project(context, arguments, needs_python);
    const std::string installer = project.needs_uv ? "uv" : "pip";
    const std::string failure = "cannot install with " + installer + " (" + joined(arguments) + ")";
    if (needs_python) {
        add_host_python(context, to, project.python);
        root = unpack(context, to);
    }
    const std::string python = find_python();
    if (python.empty()) throw image_error(failure + ": the image has no python3 in its PATH; add one, for example with conda");
    to.set_variable("PYTHONNOUSERSITE", "1");
    const std::string prefix = std::string(prepared_image::packages_path) + "/pip-" + std::to_string(to.layers.size());
    local_inputs inputs(local_packages_of(project), to.has_base ? root.path : "", pip_settings());
    const layer_maker install = [&](const std::string& folder) {
        context.report("installing with " + installer + ": " + joined(arguments));
        std::string uv = project.needs_uv ? require_tool("uv", failure) : "";
        installation inside(prefix, folder);
        inside.image = launching::inspect_image(root.path, to.has_base, to.environment);
        inside.inherits = launching::inheritance::image;
        if (to.has_base) {
            inside.temporary = folder + ".tmp";
            share_pip_settings(inside, inputs.variables());
            for (const std::string& each : inputs.paths()) inside.share(each, mount_kind::writable);
            if (project.needs_uv) {
                inside.share(project.top, mount_kind::writable);
                inside.mounts["/tmp/.uv"].source = std::exchange(uv, "/tmp/.uv");
            }
            inside.directory = !inputs.paths().empty() ? absolute_path(".") : to.directory.empty() ? "/" : to.directory;
            if (type_of(root.path + resolve_in(root.path, inside.directory)) == 0)
                inside.mounts.emplace(inside.directory, launching::mount{mount_kind::in_memory});
        } else {
            // The new prefix needs a mount point beside the lower ones.
            inside.mounts[prepared_image::packages_path] = {mount_kind::in_memory};
            const std::string packages = prepared_image::packages_path + std::string("/");
            for (const std::string& each : names_in(root.path + packages))
                inside.mounts[packages + each].source = root.path + packages += each;
            inside.environment = {"PYTHONPATH", "PYTHONHOME", "LD_PRELOAD"};
        }
        words command{python, "-c", install_packages_script, prefix, project.settings, uv};
        command.insert(command.end(), project.arguments.begin(), project.arguments.end());
        inside.run(context, command, failure, tool_output::shown);
        return inside.pack(context);
    };
    const std::string key =
        hash_of_fields({installer, to.digest(), inputs.finish_key(), project.settings, project.exported, install_packages_script});
    add_layers(to, cached_build(context, key, context.options().rebuilds, install));
    // The scripts of lower layers, such as torchrun, name their own interpreter.
    if (to.has_base || !to.variable("CONDA_PREFIX").empty()) to.prepend("PYTHONPATH", prefix + "/site");
    to.prepend("PATH", prefix + "/bin");
    to.set_variable("VIRTUAL_ENV", prefix);
}

}  // namespace covey::detail::images
