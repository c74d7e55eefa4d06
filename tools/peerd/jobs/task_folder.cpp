#include <peerd/jobs/task_folder.hpp>

#include <cerrno>
#include <ctime>
#include <system_error>

#include <fcntl.h>

namespace peerd {

/// The folder `times` gets an empty twin of each file and folder. A link needs none, because replacing it changes its folder.
void stamp_task_folder(const std::string& workspace, const job_settings& settings) {
    namespace images = covey::detail::images;
    const std::string root = workspace + "/work", twins = workspace + "/times";
    const std::time_t now = std::time(nullptr);
    std::vector<std::pair<std::string, timespec>> times;
    images::walk(root, [&](const std::string& path, const struct stat& info) {
        const std::string name = path.substr(root.size());
        if (S_ISLNK(info.st_mode) || (!name.empty() && settings.volumes.contains(name.substr(1)))) return false;
        if (S_ISDIR(info.st_mode)) {
            images::make_directories(twins + name);
            chmod((twins + name).c_str(), 0755);
        } else {
            images::write_text(twins + name, "");
        }
        // Some shells compare only whole seconds, and would miss a change in this one.
        const bool is_recent = info.st_mtim.tv_sec == now;
        times.emplace_back(twins + name, is_recent ? timespec{now - 1, 999'999'999} : info.st_mtim);
        if (is_recent) times.emplace_back(path, timespec(times.back().second));
        return true;
    });
    for (const auto& [path, time] : times) {
        const timespec both[] = {time, time};
        if (utimensat(AT_FDCWD, path.c_str(), both, AT_SYMLINK_NOFOLLOW) != 0)
            throw std::system_error(errno, std::generic_category(), "cannot set the time of " + path);
    }
}

std::string task_folder_check(const program& what, const std::string& workspace, const std::vector<std::string>& volume_paths) {
    const bool is_private = what.directory == workspace + "/work" || what.directory == launching::folder_in_image + std::string("/work");
    // An image's own working directory is in the layer that takes the writes, and may be large, as may the rest of that layer.
    if (what.image && what.image->has_base && (!is_private || (what.image->is_writable && what.other_user() == 0)))
        return "covey_is_clean() { false; }\n";
    std::string code = "covey_list_tree() {\n";
    for (const std::string& each : volume_paths) code += "[ \"$1\" != " + shell_line({each}) + " ] || return 0\n";
    code += R"(covey_listed="$covey_listed $1"
[ -d "$1" ] && [ ! -L "$1" ] || return 0
for covey_each in "$1"/* "$1"/.[!.]* "$1"/..?*; do [ ! -e "$covey_each" ] && [ ! -L "$covey_each" ] || covey_list_tree "$covey_each"; done
}
covey_list() {
set -- "${TMPDIR:-/dev/null}"/* "${TMPDIR:-/dev/null}"/.*; covey_listed="$# $*"
case $HOME in )";
    code += shell_line({launching::folder_in_image + std::string("/home")}) + "|" + shell_line({what.folder + "/home"});
    code += ") covey_list_tree \"$HOME\";; esac\n";
    if (what.confined) code += "covey_list_tree /dev/shm\n";
    // What a task leaves running becomes a child of this shell, or of the wrapper around it.
    code += std::string("covey_reaper=") + (what.wrap != nullptr ? "$PPID" : "$$") +
            R"(; covey_each=/proc/$covey_reaper/task/$covey_reaper/children
[ -r "$covey_each" ] || return 1
read -r covey_rest <"$covey_each"; covey_listed="$covey_listed $covey_rest"
}
covey_list; covey_first_listed=$covey_listed
covey_is_clean() { covey_list && [ "$covey_listed" = "$covey_first_listed" ])";
    if (!is_private) return code + "; }\n";
    code += " && covey_is_stamped .; }\ncovey_is_stamped() {\n";
    for (const std::string& each : volume_paths) code += "[ \"$1\" != " + shell_line({"./" + each}) + " ] || return 0\n";
    return code + R"([ ! -L "$1" ] || return 0
if [ "$1" = . ] && [ -d ../done ]; then
# Moving the outputs away has changed its time.
for covey_each in ../times/* ../times/.[!.]* ../times/..?*; do [ ! -e "$covey_each" ] || [ -e "${covey_each#../times/}" ] || return 1; done
for covey_each in * .[!.]* ..?*; do [ ! -L "$covey_each" ] || return 1; done
elif [ ! -e "../times/$1" ] || [ "$1" -nt "../times/$1" ] || [ "$1" -ot "../times/$1" ]; then return 1; fi
[ -d "$1" ] || return 0
for covey_each in "$1"/* "$1"/.[!.]* "$1"/..?*; do [ ! -e "$covey_each" ] || covey_is_stamped "$covey_each" || return 1; done
}
)";
}

}  // namespace peerd
