// How any program is started: by `peerd run`, as a job, rank or replica, as a command, or in a sandbox.
//
//   launch_request + host_facts  --derive_launch-->  launch  --bubblewrap_command, if it has a view-->  process
//
// This part needs no image code, so that peerd-run stays small.
#pragma once

#include <covey/process/detail/image_files.hpp>

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>

namespace covey::detail::launching {

using images::words;
using variable_map = std::map<std::string, std::string>;

inline constexpr const char* default_path = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// An empty folder in every unpacked image, at which a program sees its private folder.
inline constexpr const char* folder_in_image = "/covey";
inline constexpr const char* driver_in_image = "/covey/driver";
inline constexpr const char* rdma_in_image = "/covey/rdma";
inline constexpr const char* packages_path = "/covey-env";
inline constexpr const char* sandbox_home = "/sandbox";
inline constexpr const char* host_files_in_image[] = {"/etc/resolv.conf", "/etc/hosts"};

enum class mount_kind : std::uint8_t {
    read_only,
    writable,
    devices,
    in_memory,
    folder,  ///< only a folder of the root, which hides nothing if that is writable
};
/// It is left out if its source is missing.
struct mount {
    mount_kind kind = mount_kind::read_only;
    std::string source{};  ///< none for the last two kinds
};
/// By absolute path, so outer ones come first.
using mount_table = std::map<std::string, mount>;

/// What a sandbox takes away.
struct isolation {
    std::uint32_t disk_mib = 0;
    bool has_host_network = false;
    /// The user that the sandbox becomes under a full root. Otherwise this is 0, and it gets a user namespace.
    std::uint32_t user = 0;
    static constexpr std::uint32_t user_in_namespace = 1000;
};

/// Keeps the program of an untrusted user from the files, processes and variables of its host. It shares the host's network.
struct confinement {
    std::string user_name;
    /// The user that it becomes under a full root. Otherwise this is 0, and it stays this process's user.
    std::uint32_t user = 0;
    bool has_terminal = false;  ///< one of its own, whose session it stays in
    /// The descriptors of the namespaces of a running program, whose processes it is to see. Negative: it gets new ones.
    int pid_namespace = -1, outer_user_namespace = -1, inner_user_namespace = -1;
    /// It has its IPC namespace in common with other programs too. The first creates it, and the launcher enters it for each further one.
    bool is_shared = false;
    int ipc_namespace = -1, ipc_user_namespace = -1;
    /// All that it sees of the host besides its mounts, read-only.
    static constexpr const char* system_folders[] = {"/bin",    "/etc", "/lib",  "/lib32", "/lib64",
                                                     "/libx32", "/opt", "/sbin", "/sys",   "/usr"};
};

/// The files that a program sees.
struct file_view {
    std::string root{};  ///< an unpacked image; empty: this host's
    mount_table mounts{};
    bool is_writable = false;  ///< the root itself; an image's through a layer in memory
    std::optional<isolation> sandbox{};
    std::optional<confinement> confined{};
};

/// Zero is no limit.
struct resource_limits {
    std::uint32_t cpus = 0;
    std::uint32_t memory_mib = 0;
};

/// An unpacked image on this host. See inspect_image.
struct image_facts {
    std::string root;
    bool has_base = true;  ///< false: it only adds packages to the host
    words variables{};
    bool is_writable = false;                      ///< this host can put a throwaway layer on it
    std::string users{}, groups{};                 ///< its /etc/passwd and /etc/group
    std::string python_path{}, python_settings{};  ///< the pyvenv.cfg of the virtual environment in its PATH, if any
    mount_table driver{};                          ///< the host's GPU driver
    std::string newer_driver{};                    ///< the image's folder with a forward-compatible driver that is to be preferred
};

struct host_facts {
    words variables{};
    std::uint32_t user = 0, group = 0;
    std::string user_name{};  ///< empty if it has none
    std::string home{};       ///< HOME, or else the user's
    bool is_home_writable = true;
};
host_facts inspect_host();
/// Returns the names of this process's variables that begin so.
words variables_named(std::string_view prefix);

/// Returns true for a variable of NCCL or of a network library below it.
bool is_network_setting(std::string_view name);

enum class inheritance : std::uint8_t {
    all,      ///< the host's variables, and over them the image's
    image,    ///< in an image with a base, only the image's
    nothing,  ///< and no defaults either
};

/// What the user asks for, and what the kind of launch adds.
struct launch_request {
    words argv;             ///< [0] is looked up in PATH when it has no slash
    std::string file;       ///< what to execute instead of argv[0]; empty: that
    std::string directory;  ///< to start in, as the program sees it; empty: that of this process
    words environment;      ///< "NAME=value" sets, "NAME" removes; the last change counts
    words defaults;         ///< for variables that nothing else sets
    inheritance inherits = inheritance::all;
    std::optional<std::string> gpus;           ///< that it holds, as CUDA_VISIBLE_DEVICES names them
    std::shared_ptr<const image_facts> image;  ///< may be null
    mount_table mounts;
    std::string folder;                      ///< private, and removed after the job; needed in an image and without a writable home
    std::string temporary;                   ///< becomes TMPDIR; empty: it shares the host's
    std::string libraries, spare_libraries;  ///< the start and the end of LD_LIBRARY_PATH, for those that were sent with the program
    std::optional<isolation> sandbox;
    std::optional<confinement> confined;  ///< it needs `folder`, which it sees as in an image, and `temporary`
    resource_limits limits;
    std::chrono::milliseconds grace{3000};  ///< between SIGTERM and SIGKILL
};

struct launch {
    words argv;
    std::string file;
    std::string directory;
    variable_map variables;         ///< all of them
    std::optional<file_view> view;  ///< nothing: the host's files as they are
    resource_limits limits;
    std::chrono::milliseconds grace{};

    // What `create_files` makes on the host.
    words folders{};
    std::map<std::string, std::string> files{};  ///< the contents by path
    std::string home{};                          ///< a new one, with links to what `earlier_home` of the view has
    std::string earlier_home{};
};

/// Does no I/O.
launch derive_launch(const launch_request& wanted, const host_facts& host);
/// Keeps what an earlier launch with the same folder has made. Blocks. Throws std::system_error.
void create_files(const launch& what);
/// Makes a folder with all in it the property of that user, unless it already is or the user is 0. Blocks. Throws std::system_error.
void give_folder(const std::string& path, std::uint32_t user);
/// Returns true if this process can create namespaces directly and become any user.
bool is_full_root();
/// Returns a private folder in this host's TMPDIR, or null if there is no place for one. Its path is short enough for Unix sockets. Blocks.
std::shared_ptr<const images::scratch_directory> make_temporary_folder();

/// Returns a name for a folder of libraries that only the programs beside it are to load, through $ORIGIN in LD_LIBRARY_PATH. Other
/// programs look for it beside themselves, so nobody must be able to guess it.
std::string private_library_folder();

/// Returns the value that the last change of a variable gives it.
std::optional<std::string> value_in(const words& changes, std::string_view name);
/// Returns "NAME=value" for each.
words assignments_of(const variable_map& variables);

}  // namespace covey::detail::launching
