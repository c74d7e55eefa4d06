#include <peerd/daemon/mesh.hpp>

#include <peerd/apps/app_host.hpp>
#include <peerd/apps/schedules.hpp>
#include <peerd/apps/secrets.hpp>
#include <peerd/autoscale/autoscale_service.hpp>
#include <peerd/cli/autoscale.hpp>
#include <peerd/cli/command_line.hpp>
#include <peerd/cli/jobs.hpp>
#include <peerd/cli/submit.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/jobs/kept_logs.hpp>
#include <peerd/observe/job_relay.hpp>
#include <peerd/remote/bundle_transfer.hpp>
#include <peerd/remote/demand.hpp>
#include <peerd/remote/deploy.hpp>
#include <peerd/remote/drain.hpp>

#include <covey/covey.hpp>
#include <covey/mesh/settings.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <csignal>
#include <cstdint>
#include <cstdio>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <thread>
#include <utility>
#include <vector>

namespace peerd {

namespace {

std::string line_of(const covey::member& m) { return m.name() + " (" + covey::to_string(m.id()) + ") at " + covey::to_string(m.address()); }

/// What a change means for a person; nullptr: nothing of note.
const char* words_for(covey::membership_event::what kind) {
    using what = covey::membership_event::what;
    switch (kind) {
        case what::joined: return "joined";
        case what::rejoined: return "is back";
        case what::suspected: return "does not answer";
        case what::alive_again: return "answers again";
        case what::dead: return "is gone (declared dead)";
        case what::left: return "is gone";
        case what::unreachable: return "is reachable by TCP only";
        case what::flaky: return "is flaky: it fails and recovers repeatedly";
        case what::steady: return "is steady again";
        case what::partition_suspected: return "suspects a network partition";
        case what::healed: return "sees the partition healed";
        case what::updated: return "updated its metadata";
        case what::missed: break;
    }
    return nullptr;
}

/// As the source has it: "joined".
const char* name_of(covey::membership_event::what kind) {
    using what = covey::membership_event::what;
    switch (kind) {
        case what::joined: return "joined";
        case what::rejoined: return "rejoined";
        case what::suspected: return "suspected";
        case what::alive_again: return "alive_again";
        case what::dead: return "dead";
        case what::left: return "left";
        case what::unreachable: return "unreachable";
        case what::flaky: return "flaky";
        case what::steady: return "steady";
        case what::partition_suspected: return "partition_suspected";
        case what::healed: return "healed";
        case what::updated: return "updated";
        case what::missed: return "missed";
    }
    return "unknown";
}

/// For programs: an object a line.
void print_line(const nlohmann::json& what) { std::puts(what.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace).c_str()); }

nlohmann::json json_of(const covey::member& m, const char* event, std::size_t members) {
    return {{"event", event},
            {"id", covey::to_string(m.id())},
            {"name", m.name()},
            {"address", covey::to_string(m.address())},
            {"members", members}};
}

/// Tells of every change until the peer closes.
covey::task<void> tell_changes(covey::peer& self, bool json) {
    using what = covey::membership_event::what;
    const std::shared_ptr<const covey::mesh::view> begin = self.mesh_view();
    std::set<covey::peer_id> here;
    const auto start_over = [&here](const covey::mesh::view& v) {
        here.clear();
        for (const covey::member& m : v.members) here.insert(m.id());
    };
    start_over(*begin);
    covey::stream<covey::membership_change> changes = self.changes(begin->number);
    while (const std::optional<covey::membership_change> c = co_await changes.next()) {
        const covey::member& m = c->subject;
        if (c->kind == what::missed) {
            start_over(*c->now);
        } else if (c->kind == what::dead || c->kind == what::left) {
            here.erase(m.id());
        } else {
            here.insert(m.id());
        }
        if (json) {
            print_line(json_of(m, name_of(c->kind), here.size()));
            continue;
        }
        const char* const words = words_for(c->kind);
        const std::string line = words == nullptr ? "some events were missed" : line_of(m) + " " + words;
        std::printf("%s; %zu member%s\n", line.c_str(), here.size(), here.size() == 1 ? "" : "s");
    }
}

std::string hex(std::uint64_t bits) {
    char text[17];
    std::snprintf(text, sizeof text, "%016llx", static_cast<unsigned long long>(bits));
    return text;
}

std::string state_of(const covey::member& m) {
    return std::string(to_string(m.state())) + (m.is_flaky() ? ",flaky" : "") + (m.is_unreachable() ? ",unreachable" : "");
}

std::string load_of(const covey::member& m) {
    const covey::mesh::load l = m.load();
    return std::to_string(l.cores) + "/" + std::to_string(l.queue) + "/" + std::to_string(l.memory) + "/" + std::to_string(l.gpus);
}

std::string resources_of(const covey::member& m) {
    std::string text = "threads=" + std::to_string(m.threads());
    if (m.memory_mib() != 0) text += ",memory_mib=" + std::to_string(m.memory_mib());
    if (m.gpus() != 0) text += ",gpus=" + std::to_string(m.gpus());
    for (const auto& [name, count] : m.resources()) text += "," + name + "=" + std::to_string(count);
    return text;
}

std::string labels_of(const covey::member& m) {
    std::string text;
    for (const auto& [name, value] : m.labels()) text += (text.empty() ? "" : ",") + name + "=" + value;
    return text.empty() ? "-" : text;
}

void print_table(const std::vector<covey::member>& members) {
    std::vector<std::vector<std::string>> rows{{"ID", "NAME", "ADDRESS", "ROLE", "STATE", "LOAD", "RESOURCES", "LABELS", "BUILD", "TABLE"}};
    for (const covey::member& m : members) {
        rows.push_back({covey::to_string(m.id()), m.name(), covey::to_string(m.address()), std::string(to_string(m.role())), state_of(m),
                        load_of(m), resources_of(m), labels_of(m), hex(m.build_hash()).substr(0, 8), hex(m.table_digest()).substr(0, 8)});
    }
    print_columns(rows);
}

nlohmann::json json_of(const std::vector<covey::member>& members) {
    nlohmann::json all = nlohmann::json::array();
    for (const covey::member& m : members) {
        nlohmann::json labels = nlohmann::json::object(), resources = nlohmann::json::object();
        for (const auto& [name, value] : m.labels()) labels[name] = value;
        for (const auto& [name, count] : m.resources()) resources[name] = count;
        const covey::mesh::load load = m.load();
        all.push_back({{"id", covey::to_string(m.id())},
                       {"name", m.name()},
                       {"address", covey::to_string(m.address())},
                       {"role", to_string(m.role())},
                       {"state", to_string(m.state())},
                       {"flaky", m.is_flaky()},
                       {"unreachable", m.is_unreachable()},
                       {"threads", m.threads()},
                       {"memory_mib", m.memory_mib()},
                       {"gpus", m.gpus()},
                       {"resources", std::move(resources)},
                       {"labels", std::move(labels)},
                       // Of 15.
                       {"load", {{"cores", load.cores}, {"queue", load.queue}, {"memory", load.memory}, {"gpus", load.gpus}}},
                       {"build", hex(m.build_hash())},
                       {"table", hex(m.table_digest())},
                       {"epoch", m.epoch()},
                       {"incarnation", m.incarnation()}});
    }
    return all;
}

}  // namespace

int run_up(const up_options& options) {
    // Before the peer has threads, which inherit the mask: only the wait below takes these signals.
    sigset_t heeded;
    sigemptyset(&heeded);
    sigaddset(&heeded, SIGINT);
    sigaddset(&heeded, SIGTERM);
    pthread_sigmask(SIG_BLOCK, &heeded, nullptr);
    std::setvbuf(stdout, nullptr, _IOLBF, 0);

    covey::peer_config config;
    config.bind = options.mesh.address;
    config.advertise = options.advertise;
    config.join = options.join;
    set_trust(config, options.mesh);
    config.name = options.name;
    config.role = covey::member_role::serve;
    config.rdma_device = "none";  // a daemon holds no objects
    for (const std::string& label : options.labels) config.add_label(label);
    for (const std::string& resource : options.resources) config.add_resource(resource);
    config.gpus = static_cast<std::uint16_t>(options.gpus);
    config.memory_mib = options.memory_mib;
    config.profile = options.profile;
    config.settings = options.settings;
    const bool has_state = !options.state.directory.empty();
    deploy_options deploying = options.deploying;
    if (has_state) {
        make_state_directory(options.state.directory);
        deploying.takes_programs = true;
        deploying.enabled_by = "--state-dir";
        if (deploying.directory.empty()) deploying.directory = options.state.directory + "/programs";
    }
    const std::unique_ptr<deployment> programs = deployment::begin(deploying, config);
    std::optional<job_service> jobs;
    if (has_state) {
        jobs.emplace(options, programs->host(), config);
        install_secrets(*jobs);
        install_workspaces(*jobs);
        install_schedules(*jobs);
        install_apps(*jobs);
        install_autoscaling(*jobs);
    }
    job_relay relay(!config.certificate_files().empty());
    covey::peer self(config);
    std::optional<autoscaler> scaler;
    if (!options.scaling.config_file.empty()) scaler.emplace(options.scaling.config_file, options.mesh);
    if (jobs) jobs->start(self);
    const bool json = options.mesh.json;
    if (json) {
        print_line({{"event", "up"},
                    {"id", covey::to_string(self.id())},
                    {"address", covey::to_string(self.address())},
                    {"cluster", options.mesh.cluster},
                    {"has_key", !options.mesh.key_file.empty()},
                    {"takes_programs", programs != nullptr}});
    } else {
        std::printf("up at %s, cluster \"%s\", id %s%s%s\n", covey::to_string(self.address()).c_str(), options.mesh.cluster.c_str(),
                    covey::to_string(self.id()).c_str(), options.mesh.key_file.empty() ? ", without a key" : "",
                    programs != nullptr ? ", accepts jobs" : "");
    }

    if (scaler) scaler->start(&self);
    std::thread teller([&self, json] {
        try {
            self.run(tell_changes(self, json));
        } catch (const covey::stopped&) {
            // It has left.
        }
    });
    int number = 0;
    sigwait(&heeded, &number);
    if (json) {
        print_line({{"event", "leaving"}});
    } else {
        std::puts("leaving");
    }
    scaler.reset();
    if (number == SIGTERM) begin_drain();
    if (jobs) jobs->close();
    if (options.scaling.is_worker) self.run(hand_over_logs());
    if (programs != nullptr) programs->close();
    end_drain();
    relay.close();
    self.leave();
    teller.join();
    return 0;
}

int run_members(const mesh_options& options) {
    observer looking(options, "peerd-members");
    const covey::mesh::view view = looking.view();
    std::vector<covey::member> members = view.members;
    std::sort(members.begin(), members.end(),
              [](const covey::member& a, const covey::member& b) { return std::pair(a.name(), a.id()) < std::pair(b.name(), b.id()); });
    if (options.json) {
        print_json(json_of(members));
    } else {
        print_table(members);
    }
    if (view.is_split_suspected) {
        std::fprintf(stderr, "peerd: network partition suspected: %s sees %zu of %zu members\n", view.members.front().name().c_str(),
                     members.size(), view.members_at_most);
    }
    return 0;
}

int run_settings(bool json) {
    using covey::mesh::text_of;
    namespace profile = covey::mesh::profile;
    std::vector<std::vector<std::string>> rows{{"SETTING", "LOCAL", "LAN", "WAN", "ALLOWED", "MEANING"}};
    nlohmann::json all = nlohmann::json::array();
    for (const covey::mesh::setting& s : covey::mesh::settings()) {
        rows.push_back({std::string(s.name), text_of(s, profile::local()), text_of(s, profile::lan()), text_of(s, profile::wan()),
                        allowed(s), std::string(s.meaning)});
        const std::vector<std::string>& row = rows.back();
        all.push_back({{"setting", row[0]}, {"local", row[1]}, {"lan", row[2]}, {"wan", row[3]}, {"allowed", row[4]}, {"meaning", row[5]}});
    }
    if (json) {
        print_json(all);
    } else {
        print_columns(rows);
    }
    return 0;
}

void add_up(command_line& line) {
    const auto run = [&line](const up_options& options) {
        return run_up(with_scaling_defaults(options, line.app.get_subcommand("up")->count("--bind") != 0));
    };
    auto [command, up] = line.add<up_options>("up", "Run this machine's daemon, a seed of the mesh, until SIGINT or SIGTERM", run);
    command.add_option("--bind", up.mesh.address, "Listen address; port 0 picks a free port")
        ->envname("COVEY_BIND")
        ->type_name("ADDRESS:PORT")
        ->transform(as_address())
        ->capture_default_str();
    command
        .add_option("--advertise", up.advertise, "Address that others are told, behind NAT or port mapping; default: the listen address")
        ->envname("COVEY_ADVERTISE")
        ->type_name("ADDRESS[:PORT]");
    command.add_option("--join", up.join, "Seed address of the mesh to join; may be repeated")
        ->envname("COVEY_JOIN")
        ->type_name("HOST:PORT")
        ->delimiter(',')
        ->transform(as_address());
    command.add_option("--name", up.name, "Display name")->type_name("NAME");
    command.add_option("--label", up.labels, "Placement label; may be repeated")
        ->type_name("NAME=VALUE")
        ->delimiter(',')
        ->envname("COVEY_LABELS")
        ->check(check_by([](const std::string& text) { covey::peer_config().add_label(text); }));
    command.add_option("--resource", up.resources, "Custom resource and its count; may be repeated")
        ->type_name("NAME=COUNT")
        ->delimiter(',')
        ->envname("COVEY_RESOURCES")
        ->check(check_by([](const std::string& text) { covey::peer_config().add_resource(text); }));
    command.add_option("--gpus", up.gpus, "GPUs to offer")->check(CLI::Range(0, 65535))->type_name("N")->envname("COVEY_GPUS");
    command.add_option("--memory-mib", up.memory_mib, "Memory to offer")->transform(as_mib())->type_name("N")->envname("COVEY_MEMORY_MIB");
    command.add_option("--profile", up.profile, "Membership timing (default: local on loopback, else lan)")
        ->type_name("PROFILE")
        ->check(CLI::Validator(check_by([](const std::string& text) { covey::mesh::profile::named(text); }), "{local,lan,wan}"))
        ->envname("COVEY_PROFILE");
    command.add_option("--set", up.settings, "One membership setting, e.g. probe_interval=200ms; may be repeated; see peerd settings")
        ->type_name("SETTING=VALUE")
        ->delimiter(',')
        ->envname("COVEY_MEMBERSHIP")
        ->check(check_by([](const std::string& text) {
            covey::mesh::config numbers;
            covey::mesh::change(numbers, text);
        }));
    add_deploy_options(command, up.deploying);
    add_state_options(command, up.state);
    add_scaling_options(command, up.scaling);
    add_secrets_key_option(command);
    add_drain_timeout_option(command);
    add_node_types_option(command);
    add_trust_options(command, up.mesh);
    add_json_option(command, up.mesh.json, "one object per line");
}

void add_members(command_line& line) {
    auto [command, mesh] = line.add<mesh_options>("members", "List the members of a mesh, as one member sees them", run_members);
    command.footer(
        "LOAD: workers, queue, memory and GPUs, each from 0 (idle) to 15. STATE: also flaky (fails repeatedly; excluded from\n"
        "placement) and unreachable (no UDP between it and the queried member).");
    add_mesh_options(command, mesh);
    add_json_option(command, mesh.json, "an array");
}

void add_settings(command_line& line) {
    auto [command, json] = line.add<bool>("settings", "List the membership settings and profiles", run_settings);
    add_json_option(command, json, "an array");
}

}  // namespace peerd
