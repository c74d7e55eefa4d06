// `peerd init`, `join`, `login` and `invite`.
#include <peerd/access/accounts.hpp>
#include <peerd/cli/command_line.hpp>
#include <peerd/cli/logins.hpp>
#include <peerd/daemon/daemon.hpp>
#include <peerd/hosting/confinement.hpp>
#include <peerd/launch/job_report.hpp>
#include <peerd/records/state_origin.hpp>

#include <covey/net/key.hpp>
#include <covey/util/files.hpp>

#include <filesystem>
#include <set>

#include <ifaddrs.h>
#include <net/if.h>
#include <netdb.h>
#include <unistd.h>

namespace peerd {

namespace {

constexpr const char* first_administrator = "admin";

struct setup_options {
    up_options up;
    std::string invitation;
    unsigned machines = 2;
};

std::string host_in(const std::string& address) { return address.substr(0, address.rfind(':')); }

/// Prefers the interface of the default route. It sends nothing.
std::string own_network_address() {
    try {
        return host_in(address_toward("192.0.2.1:9"));
    } catch (const covey::error&) {
        // There is no such route.
    }
    ifaddrs* first = nullptr;
    if (getifaddrs(&first) != 0) return "127.0.0.1";
    const std::unique_ptr<ifaddrs, void (*)(ifaddrs*)> all(first, freeifaddrs);
    for (const ifaddrs* each = first; each != nullptr; each = each->ifa_next) {
        std::array<char, NI_MAXHOST> text{};
        if (each->ifa_addr != nullptr && each->ifa_addr->sa_family == AF_INET && (each->ifa_flags & (IFF_UP | IFF_LOOPBACK)) == IFF_UP &&
            getnameinfo(each->ifa_addr, sizeof(sockaddr_in), text.data(), text.size(), nullptr, 0, NI_NUMERICHOST) == 0)
            return text.data();
    }
    return "127.0.0.1";
}

/// Shows that the daemon can listen there before anything is kept, and chooses the port for 0.
std::string fix_own_address(const std::string& address) {
    const auto [first, error] = resolved_address(address);
    if (!first) throw std::runtime_error("cannot listen on " + address + ": " + gai_strerror(error));
    const descriptor probe(socket(first->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0));
    const int yes = 1;
    setsockopt(probe.get(), SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes);
    std::array<char, NI_MAXSERV> port{};
    if (bind(probe.get(), first->ai_addr, first->ai_addrlen) != 0 || getsockname(probe.get(), first->ai_addr, &first->ai_addrlen) != 0)
        throw std::system_error(errno, std::generic_category(), "choose another --bind: cannot listen on " + address);
    getnameinfo(first->ai_addr, first->ai_addrlen, nullptr, 0, port.data(), port.size(), NI_NUMERICSERV);
    return host_in(address) + ":" + port.data();
}

std::string own_host_name() {
    std::array<char, 256> name{};
    gethostname(name.data(), name.size() - 1);
    return std::string(name.data()).substr(0, covey::net::certified_name::name_bytes_max);
}

/// What `init` and `join` do before they have credentials.
struct new_machine {
    new_machine(const setup_options& options, const CLI::App& command, const std::string& usual_host)
        : directory(options.up.state.directory.empty() ? default_state_directory() : options.up.state.directory),
          name(options.up.peer.name.empty() ? own_host_name() : options.up.peer.name),
          address(fix_own_address(command.count("--bind") != 0
                                      ? options.up.mesh.address
                                      : covey::detail::with_default_port(usual_host, covey::detail::default_port))),
          arguments{"--name=" + name, "--bind=" + address} {
        const up_options& up = options.up;
        job_confinement::check_writable_paths(
            {{directory, up.state.storage, up.deploying.directory, up.scaling.config_file}, up.shared_paths, up.writable_paths});
        require_unused_state(directory);
        if (const std::string& advertised = options.up.peer.advertise; !advertised.empty()) {
            address = covey::detail::with_default_port(advertised,
                                                       static_cast<std::uint16_t>(std::stoul(address.substr(address.rfind(':') + 1))));
        } else if (host_in(address) == "0.0.0.0" || host_in(address) == "[::]") {
            throw_failure(failure_code::bad_argument, "other machines cannot reach " + address,
                          "bind this machine's own address, or add --advertise");
        }
        const std::set<std::string> own{"--bind", "--json", "--machines", "--name", "--state-dir", "INVITATION"};
        const std::set<std::string> paths{"--autoscale", "--programs", "--share-path", "--share-writable", "--storage"};
        for (const CLI::Option* const option : command.get_options()) {
            if (option->count() == 0 || own.contains(option->get_name())) continue;
            for (const std::string& value : option->results()) {
                const bool is_path = paths.contains(option->get_name()) && value.find("://") == std::string::npos;
                arguments.push_back(option->get_name() + "=" + (is_path ? std::filesystem::absolute(value).string() : value));
            }
        }
    }

    /// The daemon starts as it will after a reboot. That also takes the invitation off its command line.
    [[noreturn]] void become_daemon(bool json) const {
        if (!json) {
            std::printf("this is the daemon of %s; `peerd up%s` starts it again\n", name.c_str(),
                        directory == default_state_directory() ? "" : (" --state-dir " + directory).c_str());
        }
        std::fflush(stdout);
        unsetenv("COVEY_JOIN");
        std::vector<std::string> argv{program_invocation_name, "up", "--state-dir", directory};
        if (json) argv.emplace_back("--json");
        execv(covey::detail::images::link_target("/proc/self/exe").c_str(), covey::detail::pointers_to(argv).data());
        throw_errno("cannot start `peerd up`");
    }

    std::string directory, name;
    std::string address;                 // that others use
    std::vector<std::string> arguments;  // of `peerd up`
};

void print_invitation(const std::string& text, const std::string& person, unsigned lifetime_s, bool json) {
    const char* const command = person.empty() ? "join" : "login";
    if (json) return print_json({{"event", "invitation"}, {"command", command}, {"name", person}, {"invitation", text}}, -1);
    const std::string lifetime = lifetime_s % 3600 == 0 ? std::to_string(lifetime_s / 3600) + " h" : std::to_string(lifetime_s) + " s";
    std::printf("for %s, once within %s:\n  peerd %s %s\n\n", person.empty() ? "another machine" : person.c_str(), lifetime.c_str(),
                command, text.c_str());
}

int run_init(const setup_options& options, const CLI::App& command) {
    new_machine own(options, command, own_network_address());
    if (own.name == first_administrator)
        throw_failure(failure_code::bad_argument, "the name admin is the first administrator's", "choose another with --name");
    const auto made = covey::net::authority::create("covey authority").own();
    const std::string cluster_key = file_in_memory(covey::net::cluster_key::generate().to_text());
    const mesh_options mesh{own.address, cluster_key, {{}, {}, file_in_memory(made.certificate)}, options.up.mesh.cluster};
    const issuer by({mesh, file_in_memory(made.private_key), {}, {}});
    credentials machine = by.issue(invited::machine, own.name);
    machine.secrets_key = covey::net::cluster_key::generate().to_text();
    const std::string login = save_login(by.issue(invited::administrator, first_administrator), options.up.mesh.cluster);
    covey::util::replacement(own.directory + first_start_file, {.mode = 0600}).commit();
    save_machine(own.directory, machine, {{"authority.key", made.private_key}, {first_administrator_file, first_administrator}},
                 own.arguments);
    const bool json = options.up.mesh.json;
    if (!json)
        std::printf("created a cluster at %s; you are its administrator, with the login in %s\n\n", own.address.c_str(), login.c_str());
    for (unsigned i = 0; i < options.machines; ++i)
        print_invitation(by.invite(invited::machine, {}, default_invitation_s).text(), {}, default_invitation_s, json);
    if (!json) std::puts("`peerd invite NAME` adds a person, and `peerd invite --machines N` further machines");
    own.become_daemon(json);
}

/// "-" stands for standard input, which keeps it out of the list of processes.
invitation read_invitation(const std::string& given) {
    if (given != "-") return invitation::parse(given);
    std::string text(covey::net::certificate::file_bytes_max, '\0');
    text.resize(std::fread(text.data(), 1, text.size(), stdin));
    return invitation::parse(text);
}

covey::peer_id find_authority(observer& looking) {
    for (const covey::member& each : looking.view().members) {
        if (each.label(authority_label) && each.state() == covey::member_state::alive) return each.id();
    }
    throw_failure(failure_code::failed, "no daemon with the authority's key is up",
                  "start that of `peerd init`, or one with `peerd up --authority-key`");
}

credentials redeem(const invitation& given, const std::string& machine) {
    const mesh_options mesh{given.address,
                            {},
                            {file_in_memory(given.certificate), file_in_memory(given.private_key), file_in_memory(given.authority)},
                            given.cluster};
    std::optional<invitation_terms> terms;
    try {
        terms = terms_of(covey::net::certificate::load(mesh.certificates)->name());
    } catch (const covey::error&) {
        // Its message names files that the person has never seen.
    }
    if (!terms) throw_failure(failure_code::auth_failed, "the invitation is damaged or incomplete", "copy all of it");
    if (wall_clock_ms() > terms->end_ms()) throw_failure(failure_code::auth_failed, "this invitation has expired", "ask for a new one");
    observer looking(mesh, "peerd-invited");
    return ask_daemon(looking, find_authority(looking), std::chrono::minutes(1), redeem_invitation, machine);
}

int run_join(const setup_options& options, const CLI::App& command) {
    const invitation given = read_invitation(options.invitation);
    new_machine own(options, command, host_in(address_toward(given.address)));
    const credentials machine = redeem(given, own.name);
    own.arguments.push_back("--cluster=" + given.cluster);
    for (const std::string& each : machine.addresses) own.arguments.push_back("--join=" + each);
    if (command.count("--storage") == 0 && !machine.storage.empty()) own.arguments.push_back("--storage=" + machine.storage);
    save_machine(own.directory, machine, {}, own.arguments);
    own.become_daemon(options.up.mesh.json);
}

int run_login(const std::string& given) {
    if (given.empty()) {
        for (const std::string& each : saved_logins()) std::printf("%s%s\n", each.c_str(), each == current_login() ? " (current)" : "");
        if (saved_logins().empty())
            throw_failure(failure_code::not_found, "there is no login", "ask an administrator to run `peerd invite NAME`");
    } else if (given != "-" && given.find(',') == std::string::npos) {
        choose_login(given);
    } else {
        if (default_state_directory().empty()) throw_failure(failure_code::failed, "there is no place for the login", "set HOME");
        const invitation found = read_invitation(given);
        const credentials person = redeem(found, {});
        const std::string folder = save_login(person, found.cluster);
        std::printf("logged in as %s; commands now use the cluster at %s, with the login in %s\n", person.name.c_str(),
                    found.address.c_str(), folder.c_str());
    }
    return worked;
}

struct invite_options {
    mesh_options mesh;
    std::vector<std::string> people;
    unsigned machines = 0;
    unsigned lifetime_s = default_invitation_s;
    bool are_administrators = false;
};

int run_invite(const invite_options& options) {
    if (options.people.empty() && options.machines == 0) throw_misuse("name the people to invite, or give --machines N");
    observer looking(options.mesh, "peerd-invite");
    const covey::peer_id daemon = find_authority(looking);
    std::vector<std::string> names = options.people;
    names.resize(names.size() + options.machines);
    for (const std::string& each : names) {
        const invited what = each.empty() ? invited::machine : options.are_administrators ? invited::administrator : invited::user;
        const std::string text = ask_daemon(looking, daemon, records_deadline, make_invitation, what, each, options.lifetime_s);
        print_invitation(text, each, options.lifetime_s, options.mesh.json);
    }
    return worked;
}

/// Adds a command with the options of `peerd up`, except those that it sets itself.
command_line::command<setup_options> add_daemon_command(command_line& line, const char* name, const char* help,
                                                        int (*run)(const setup_options&, const CLI::App&),
                                                        std::vector<std::string> left_out) {
    const auto added = line.add<setup_options>(name, help, run);
    CLI::App& command = added.syntax;
    add_up_options(command, added.options.up);
    left_out.insert(left_out.end(), {"--join", "--key-file", "--certificate", "--private-key", "--authority", "--secrets-key",
                                     "--trust-daemon", "--deploy", "--create-store", "--removed", "--recover"});
    for (const std::string& each : left_out) command.remove_option(command.get_option(each));
    CLI::Option* const directory = command.get_option("--state-dir");
    for (CLI::Option* const each : command.get_options()) each->remove_needs(directory);
    directory->description("Where the daemon keeps its keys, options and records (default: ~/.local/state/covey/daemon)");
    command.get_option("--bind")->default_str("")->description("Listen address (default: this machine's, and port 7400)");
    command.get_option("--name")->description("Name of the machine, which no other may have (default: the host's)");
    return added;
}

}  // namespace

void add_setup(command_line& line) {
    const char* const which = "From `peerd invite`; - reads it from standard input";
    auto [init, first] =
        add_daemon_command(line, "init", "Create a cluster, print invitations, and run its first daemon", run_init, {"--worker"});
    add_count(init, "--machines", first.machines, "Invitations to print for further machines", 0, 100)->capture_default_str();
    auto [join, further] = add_daemon_command(line, "join", "Add this machine to a cluster, and run its daemon", run_join, {"--cluster"});
    join.add_option("INVITATION", further.invitation, which)->required();

    auto [login, given] = line.add<std::string>("login", "Accept a person's invitation, or list or choose the saved logins", run_login);
    login.add_option("INVITATION", given, std::string(which) + "; or the name of a saved login");

    auto [invite, wanted] = line.add<invite_options>("invite", "Print one-time invitations for people or machines", run_invite);
    invite.add_option("NAME", wanted.people, "Names of the people")->check(check_by(check_user_name));
    invite.add_flag("--admin", wanted.are_administrators, "Make them administrators instead of users");
    add_count(invite, "--machines", wanted.machines, "Number of machines", 1, 1000);
    add_seconds(invite, "--valid-for", wanted.lifetime_s, "Time after which they expire", {1U, max_invitation_s});
    add_mesh_options(invite, wanted.mesh, "one object per line");
}

}  // namespace peerd
