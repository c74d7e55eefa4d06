// `peerd doctor`: what on this machine is in the way of a mesh, and what to do about it.
#include <peerd/bundles/program_store.hpp>
#include <peerd/cli/command_line.hpp>
#include <peerd/cli/logins.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/hosting/cgroup_tree.hpp>
#include <peerd/hosting/deploy.hpp>
#include <peerd/hosting/gpu_checks.hpp>
#include <peerd/hosting/host_checks.hpp>

#include <covey/call/remote.hpp>
#include <covey/core/endpoint.hpp>
#include <covey/core/error.hpp>
#include <covey/net/certificate.hpp>
#include <covey/net/key.hpp>
#ifdef COVEY_HAVE_FABRIC
#include <covey/core/detail/setting_text.hpp>
#include <covey/fabric/detail/host.hpp>
#include <covey/fabric/port.hpp>
#include <covey/sched/default_pool.hpp>
#endif

#include <cerrno>
#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <cstring>
#include <string>
#include <utility>
#include <vector>

#include <netdb.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/statvfs.h>
#include <sys/timex.h>
#include <unistd.h>

namespace peerd {

namespace {

struct finding {
    enum class verdict { good, note, bad };

    std::string about;
    verdict is;
    std::string found;
    std::string advice = {};  ///< what to do, unless it is good
    std::string daemon = {};  ///< empty for this machine
};
using verdict = finding::verdict;

const char* name_of(verdict k) { return k == verdict::good ? "good" : k == verdict::note ? "note" : "bad"; }

/// 0, or why that kind of socket cannot be there.
int try_to_bind(const addrinfo& at, int type) {
    const descriptor probe(socket(at.ai_family, type | SOCK_CLOEXEC, 0));
    if (!probe) return errno;
    const int yes = 1;
    // What is left of connections of before is in nobody's way.
    if (type == SOCK_STREAM) setsockopt(probe.get(), SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes);
    return bind(probe.get(), at.ai_addr, at.ai_addrlen) == 0 ? 0 : errno;
}

finding look_at_port(const mesh_options& mesh) {
    const auto [found, error] = resolved_address(mesh.address);
    if (!found)
        return {"port", verdict::bad, mesh.address + ": " + gai_strerror(error), "give --bind a numeric address, such as 10.0.0.1:7400"};
    const int tcp = try_to_bind(*found, SOCK_STREAM), udp = try_to_bind(*found, SOCK_DGRAM);
    const int why = tcp != 0 ? tcp : udp;
    if (why == 0) return {"port", verdict::good, mesh.address + " is free, for TCP and UDP"};
    const std::string what = mesh.address + (tcp != 0 ? ", TCP: " : ", UDP: ") + std::strerror(why);
    if (why == EADDRINUSE) {
        return {"port", verdict::note, what,
                "unless one of your members uses it (peerd members --address " + mesh.address + "), choose another port"};
    }
    if (why == EADDRNOTAVAIL) return {"port", verdict::bad, what, "use an address of this machine; `ip address` lists them"};
    return {"port", verdict::bad, what, why == EACCES ? "choose a port above 1023" : "choose another address"};
}

finding look_at_key(const mesh_options& mesh) {
    if (mesh.key_file.empty()) {
        bool is_local = false;
        try {
            is_local = covey::endpoint::parse(mesh.address).is_loopback();
        } catch (const covey::error&) {
            // It is a name.
        }
        if (is_local) return {"key", verdict::good, "none; not needed on loopback"};
        if (!mesh.certificates.empty())
            return {"key", verdict::bad, "none", "members need a key as well as certificates: peerd keygen cluster.key"};
        return {"key", verdict::bad, "none, but " + mesh.address + " can be reached by others",
                "peerd keygen cluster.key, copy it to every machine, and give it by --key-file or COVEY_KEY_FILE"};
    }
    try {
        return {"key", verdict::good,
                mesh.key_file + " has key " + covey::net::to_string(covey::net::cluster_key::load(mesh.key_file).fingerprint())};
    } catch (const covey::error& e) {
        return {"key", verdict::bad, e.what(), "chmod 600 the file, if that is it, or make a new one: peerd keygen"};
    }
}

finding look_at_certificate(const mesh_options& mesh) {
    try {
        const auto certificate = covey::net::certificate::load(mesh.certificates);
        const std::string name = covey::net::to_string(certificate->name());
        const std::string anew = "make a new one in its place: peerd certs issue";
        if (const std::string fault = certificate->fault(); !fault.empty()) return {"certificate", verdict::bad, name + ": " + fault, anew};
        const auto days = std::chrono::duration_cast<std::chrono::hours>(certificate->time_left()).count() / 24;
        return {"certificate", days < 14 ? verdict::note : verdict::good, name + " expires in " + std::to_string(days) + " days", anew};
    } catch (const covey::error& e) {
        return {"certificate", verdict::bad, e.what(), "give all of --certificate, --private-key and --authority (peerd certs)"};
    }
}

finding look_at_clock() {
    timex clock{};
    const int state = adjtimex(&clock);
    if (state >= 0 && state != TIME_ERROR) return {"clock", verdict::good, "synchronized with a time server"};
    return {"clock", verdict::note, "not synchronized",
            "certificates and multi-host traces need accurate clocks: timedatectl set-ntp true"};
}

finding look_at_files() {
    rlimit limit{};
    getrlimit(RLIMIT_NOFILE, &limit);
    const std::string found = std::to_string(limit.rlim_cur) + " open files for each process";
    // A link to each member, and what the program itself opens.
    if (limit.rlim_cur >= 1024) return {"files", verdict::good, found};
    return {"files", verdict::note, found, "each link needs a descriptor: ulimit -n 65536, or LimitNOFILE= in systemd"};
}

finding look_at_shared_memory() {
    struct statvfs shm{};
    if (statvfs("/dev/shm", &shm) != 0)
        return {"shared memory", verdict::note, std::string("/dev/shm: ") + std::strerror(errno),
                "NCCL needs it: mount -t tmpfs tmpfs /dev/shm"};
    const std::uint64_t mib = (std::uint64_t{shm.f_bavail} * shm.f_frsize) >> 20;
    const std::string found = std::to_string(mib) + " MiB free in /dev/shm";
    if (mib >= 256) return {"shared memory", verdict::good, found};
    return {"shared memory", verdict::note, found,
            "covey itself uses none of it, but NCCL does: remove old files there, or mount -o remount,size=4G /dev/shm (docker run "
            "--shm-size=4g)"};
}

finding look_at_cgroup() {
    const delegation found = find_delegation();
    const std::string text = "for a daemon that is started here, " + found.describe();
    if (found.obstacle.empty() && found.has_memory && found.has_cpu) return {"cgroup", verdict::good, text};
    return {"cgroup", verdict::note, text + (found.obstacle.empty() ? "" : "; a child can also outlive its job on purpose"),
            "give it a version 2 cgroup with both controllers: use peerd.service, or systemd-run --scope -p Delegate=yes peerd up"};
}

#ifdef COVEY_HAVE_FABRIC
/// Reads 1 MiB, the smallest object that uses RDMA, from a port through its own card. Throws if that fails.
void try_transfer(const covey::fabric::port& port) {
    using covey::fabric::access;
    const auto there = std::make_shared<std::vector<std::uint32_t>>(std::size_t{1} << 18);
    const auto here = std::make_shared<std::vector<std::uint32_t>>(there->size());
    std::uint32_t next = 0;
    for (std::uint32_t& each : *there) each = ++next;
    const auto from = port.share(std::as_writable_bytes(std::span(*there)), access::read, there);
    const auto to = port.share(std::as_writable_bytes(std::span(*here)), access::none, here);
    covey::sync_wait(port.read(from->where(), to, 0, {.stall_timeout = std::chrono::seconds(10)}));
    if (*here != *there) throw covey::error(covey::errc::link_lost, port.description() + " delivered wrong bytes");
}
#endif

finding look_at_fabric() {
#ifdef COVEY_HAVE_FABRIC
    const char* const variable = std::getenv("COVEY_RDMA_DEVICE");
    const std::vector<std::string> listed = covey::detail::split_list(variable != nullptr ? variable : "");
    const std::string device = listed.empty() ? "" : listed.front();
    if (covey::detail::folded(device) == "none") return {"RDMA", verdict::good, "turned off by COVEY_RDMA_DEVICE"};
    if (device.empty() && !covey::detail::has_rdma_card()) return {"RDMA", verdict::note, "no card", "objects go through TCP"};
    try {
        const covey::fabric::port port({.provider = {}, .address = {}, .device = device, .hardware_only = true});
        try_transfer(port);
        const std::string found = port.description() + " read 1 MiB from itself";
        if (!port.open_errors().empty()) return {"RDMA", verdict::note, found, "other cards did not open: " + port.open_errors()};
        if (!covey::detail::locked_memory_limit()) return {"RDMA", verdict::good, found};
        return {"RDMA", verdict::note, found,
                "objects in flight go through TCP beyond the limit of locked memory: " + covey::detail::describe_locked_memory()};
    } catch (const std::exception& e) {
        std::string found = std::string("no transfer works: ") + e.what();
        const std::string obstacle = covey::detail::find_card_obstacle(device);
        if (found.find(obstacle) == std::string::npos) found += "; " + obstacle;
        // A cluster works without RDMA, so this is an error only for a user who has asked for it.
        return {"RDMA", device.empty() ? verdict::note : verdict::bad, found,
                "objects go through TCP until that is fixed; COVEY_RDMA_DEVICE chooses another card, or none"};
    }
#else
    return {"RDMA", verdict::note, "this peerd was built without libfabric",
            "objects go through TCP; apt install libfabric-dev, and build again"};
#endif
}

/// Many hosts need neither images nor GPUs, so a fault is only a note.
finding as_finding(const char* about, host_check result) {
    return {about, result.advice.empty() ? verdict::good : verdict::note, std::move(result.found), std::move(result.advice)};
}

struct doctor_options {
    mesh_options mesh;
    std::string state_directory, programs, image;
    std::string address;
    bool asks_daemons = false, has_cluster = false;
};

finding look_at_programs(const doctor_options& options) {
    std::string directory = options.programs;
    if (directory.empty() && !options.state_directory.empty()) directory = options.state_directory + "/programs";
    const verdict on_fault = directory.empty() ? verdict::note : verdict::bad;
    if (directory.empty()) directory = covey::detail::images::user_cache_directory() + "/programs";
    const std::string fault = find_exec_fault(directory);
    if (fault.empty()) return {"programs", verdict::good, directory + " is not mounted noexec"};
    return {"programs", on_fault, fault, "until then, every job fails here"};
}

void add_gpu_findings(std::vector<finding>& all, const std::vector<gpu_finding>& more, const std::string& daemon = {}) {
    for (const gpu_finding& each : more) {
        all.push_back({printable(each.about), each.advice.empty() ? verdict::good : verdict::note, printable(each.found),
                       printable(each.advice), daemon});
    }
}

std::vector<finding> look_at_daemons(const doctor_options& options) {
    mesh_options mesh = options.mesh;
    mesh.address = options.address.empty() ? mesh_options().address : options.address;
    use_login(mesh, !options.address.empty(), options.has_cluster);
    observer looking(mesh, "peerd-doctor");
    const covey::mesh::view view = looking.view();
    std::vector<finding> all;
    for (const covey::member& each : view.members) {
        if (!each.label(deploy_label)) continue;
        const std::string name = printable(each.name());
        try {
            looking.wait_for(each.id());
            add_gpu_findings(all, looking.call(covey::on(each.id(), {.deadline = std::chrono::minutes(2)}), tell_gpu_findings), name);
        } catch (const std::exception& e) {
            all.push_back({"GPUs", verdict::bad, "not checked: " + printable(words_of(e)),
                           "this needs an administrator; or run peerd doctor there", name});
        }
    }
    if (all.empty()) throw_failure(failure_code::failed, "no member runs jobs", "see peerd members");
    return all;
}

std::vector<finding> look_at_machine(const doctor_options& options) {
    const mesh_options& mesh = options.mesh;
    std::vector<finding> all{look_at_port(mesh), look_at_key(mesh)};
    if (!mesh.certificates.empty()) all.push_back(look_at_certificate(mesh));
    for (finding (*const look)() : {look_at_clock, look_at_files, look_at_shared_memory, look_at_fabric, look_at_cgroup})
        all.push_back(look());
    all.insert(all.end(), {look_at_programs(options), as_finding("images", check_images())});
    add_gpu_findings(all, check_gpu_host());
    try {
        if (!options.image.empty()) add_gpu_findings(all, check_gpu_image(options.image));
    } catch (const std::runtime_error& e) {
        all.push_back({"image", verdict::bad, e.what(), "give --image what peerd submit --image takes"});
    }
    return all;
}

int run_doctor(const doctor_options& options) {
    std::vector<finding> all = options.asks_daemons ? look_at_daemons(options) : look_at_machine(options);
    int code = worked;
    std::vector<std::vector<std::string>> rows;
    nlohmann::json list = nlohmann::json::array();
    for (finding& f : all) {
        if (f.is == verdict::bad) code = failed;
        if (f.is == verdict::good) f.advice.clear();
        rows.push_back({name_of(f.is), f.daemon.empty() ? f.about : f.daemon + ": " + f.about, f.found});
        if (!f.advice.empty()) rows.push_back({"", "", "-> " + f.advice});
        list.push_back({{"about", f.about}, {"is", name_of(f.is)}, {"found", f.found}, {"advice", f.advice}});
        if (!f.daemon.empty()) list.back()["daemon"] = f.daemon;
    }
    if (options.mesh.json) {
        print_json(list);
    } else {
        print_columns(rows);
    }
    return code;
}

}  // namespace

void add_doctor(command_line& line) {
    auto [command, options] = line.add<doctor_options>("doctor", "Check this machine's setup and suggest fixes", run_doctor);
    mesh_options& mesh = options.mesh;
    command.footer("The exit code is 1 if a check is bad. Notes are informational.");
    add_value(command, "--bind", "ADDRESS:PORT", mesh.address, "The listen address to check", "COVEY_BIND")
        ->transform(as_address())
        ->capture_default_str();
    add_value(command, "--state-dir", "DIRECTORY", options.state_directory, "That of peerd up, to check its program cache");
    add_value(command, "--programs", "DIRECTORY", options.programs, "The program cache to check");
    CLI::Option* const image = add_value(command, "--image", "IMAGE", options.image, "Also check the GPU and RDMA libraries in this image");
    CLI::Option* const daemons = command.add_flag("--daemons", options.asks_daemons, "Instead, have each daemon check its GPUs and NCCL");
    daemons->excludes(image);
    add_value(command, "--address", "HOST:PORT", options.address,
              "The member to ask for --daemons (default: COVEY_ADDRESS, or the login's)")
        ->transform(as_address())
        ->needs(daemons);
    add_trust_options(command, mesh);
    command.parse_complete_callback([&syntax = command, &given = options] {
        given.has_cluster = syntax.count("--cluster") != 0;
        const char* const address = std::getenv("COVEY_ADDRESS");
        if (!given.asks_daemons || !given.address.empty() || address == nullptr || *address == '\0') return;
        given.address = address;
        if (const std::string fault = as_address()(given.address); !fault.empty()) throw CLI::ValidationError("COVEY_ADDRESS", fault);
    });
    add_json_option(command, mesh.json, "an array");
}

}  // namespace peerd
