#include <peerd/jobs/task_folder.hpp>

#include <filesystem>

namespace peerd {

void stamp_task_folder(const std::string& workspace, const job_settings& settings) {
    namespace fs = std::filesystem;
    // Some shells compare only whole seconds.
    const fs::file_time_type stamp = std::chrono::floor<std::chrono::seconds>(fs::file_time_type::clock::now()) - std::chrono::seconds(2);
    const std::string root = workspace + "/work/";
    for (const std::string& each : {workspace + "/bin", root}) fs::last_write_time(each, stamp);
    for (fs::recursive_directory_iterator at(root), end; at != end; ++at) {
        if (settings.volumes.contains(at->path().string().substr(root.size()))) {
            at.disable_recursion_pending();
        } else {
            fs::last_write_time(at->path(), stamp);
        }
    }
}

std::string task_folder_check(const program& what, const std::string& workspace, const std::vector<std::string>& volume_paths) {
    const bool is_private = what.directory == workspace + "/work" || what.directory == launching::folder_in_image + std::string("/work");
    // An image's own working directory is in the layer that takes the writes, and may be large.
    if (!is_private && what.image && what.image->has_base) return "covey_is_clean() { false; }\n";
    std::string code = R"(covey_list() { set -- "${TMPDIR:-/dev/null}"/* "${TMPDIR:-/dev/null}"/.*; covey_listed="$# $*"; }
covey_list; covey_temporary=$covey_listed
covey_is_clean() { covey_list; [ "$covey_listed" = "$covey_temporary" ])";
    if (!is_private) return code + "; }\n";
    code += " && covey_is_stamped .; }\ncovey_is_stamped() {\n";
    for (const std::string& each : volume_paths) code += "[ \"$1\" != " + shell_line({"./" + each}) + " ] || return 0\n";
    return code + R"(if [ "$1" -nt ../bin ] || [ "$1" -ot ../bin ]; then return 1; fi
[ -d "$1" ] || return 0
for covey_each in "$1"/* "$1"/.[!.]* "$1"/..?*; do [ ! -e "$covey_each" ] || covey_is_stamped "$covey_each" || return 1; done
}
)";
}

}  // namespace peerd
