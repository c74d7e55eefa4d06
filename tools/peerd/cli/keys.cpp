// `peerd keys`: lists and exchanges the keys of a mesh.
#include <peerd/cli/command_line.hpp>
#include <peerd/common/callers.hpp>
#include <peerd/common/observer.hpp>

#include <covey/core/error.hpp>
#include <covey/mesh/key_ring.hpp>
#include <covey/net/key.hpp>

#include <algorithm>
#include <cstdio>
#include <utility>
#include <vector>

namespace peerd {

namespace {

using covey::mesh::key_change;
using covey::mesh::key_operation;
using covey::mesh::member_keys;

covey::net::key_fingerprint fingerprint_of(const std::string& text) {
    const auto key = covey::net::parse_key_fingerprint(text);
    if (!key) {
        throw covey::error(covey::errc::bad_argument,
                           "\"" + text + "\" is not a key fingerprint: 8 hex digits, as `peerd keys list` shows them");
    }
    return *key;
}

key_change change_of(key_operation what, const std::string& key) {
    switch (what) {
        case key_operation::list: break;
        case key_operation::install: return key_change::install(covey::net::cluster_key::load(key));
        case key_operation::use: return key_change::use(fingerprint_of(key));
        case key_operation::remove: return key_change::remove(fingerprint_of(key));
    }
    return key_change::list();
}

result_table table_of(const std::vector<member_keys>& answers) {
    result_table all({"ID", "NAME", "ADDRESS", "KEYS (* IN USE)"});
    for (const member_keys& m : answers) {
        const std::string id = covey::to_string(m.who.id()), address = covey::to_string(m.who.address());
        std::vector<std::string> keys;  // the one in use first
        keys.reserve(m.keys.size());
        for (const covey::net::key_fingerprint key : m.keys) keys.push_back(covey::net::to_string(key));
        all.objects.push_back({{"id", id}, {"name", m.who.name()}, {"address", address}, {"keys", keys}, {"failure", m.failure}});
        if (!keys.empty()) keys[0] += '*';
        all.rows.push_back({id, m.who.name(), address, m.failure.empty() ? CLI::detail::join(keys, " ") : "failed: " + m.failure});
    }
    return all;
}

/// What a person should do next, or nothing.
std::string advice(const key_change& change, const std::string& file) {
    const std::string name = covey::net::to_string(change.key);
    switch (change.what) {
        case key_operation::list: return {};
        case key_operation::install:
            return "every member accepts key " + name + "; put it on the first line of their key files (from " + file +
                   ", the old key below), then: peerd keys use " + name;
        case key_operation::use:
            return "every member encrypts with key " + name +
                   "; the others can be removed now; jobs that `peerd run --address` began under them lose " +
                   "their other machines a minute later (see peerd ps)";
        case key_operation::remove: return "no member has key " + name + " any more; take it out of their key files too";
    }
    return {};
}

int run_keygen(const subject_options& options) {
    const covey::net::cluster_key key = covey::net::cluster_key::generate();
    key.save(options.subject);
    const std::string name = covey::net::to_string(key.fingerprint());
    if (options.mesh.json) {
        print_json({{"fingerprint", name}, {"file", options.subject}});
    } else {
        std::printf("wrote a new key, %s, to %s; copy it to every machine of the cluster, readable by its owner alone\n", name.c_str(),
                    options.subject.c_str());
    }
    return 0;
}

}  // namespace

int run_keys(const mesh_options& options, key_operation what, const std::string& key) {
    if (is_user_of(options) || (what != key_operation::list && !options.certificates.empty() && options.key_file.empty())) {
        throw_failure(failure_code::auth_failed,
                      "not allowed: this needs --key-file, and a machine's --certificate, --private-key and --authority",
                      "`peerd init` and `join` keep them in the state directory's folder `cluster`");
    }
    const key_change change = change_of(what, key);
    observer looking(options, "peerd-keys");
    looking.members();
    std::vector<member_keys> answers = looking.self().run(looking.self().change_keys(change));
    std::sort(answers.begin(), answers.end(), [](const member_keys& a, const member_keys& b) {
        return std::pair(a.who.name(), a.who.id()) < std::pair(b.who.name(), b.who.id());
    });
    table_of(answers).print(options.json);
    const auto failed = std::count_if(answers.begin(), answers.end(), [](const member_keys& m) { return !m.failure.empty(); });
    if (failed > 0) {
        tell_user(failed, " of ", answers.size(), " members failed for the reasons above; fix them and run the same command again");
        return 1;
    }
    if (const std::string next = advice(change, key); !next.empty() && !options.json) std::puts(next.c_str());
    return 0;
}

void add_keys(command_line& line) {
    CLI::App& keys = line.add_group("keys", "List or rotate the keys of a running mesh: install, use, remove");
    keys.footer(
        "To rotate a key: peerd keygen NEW; peerd keys install NEW; put NEW first in every key file; peerd keys use ITS-FINGERPRINT;\n"
        "peerd keys remove THE-OLD-ONES. Each step may be repeated; one that would cut members off is refused.");
    const auto add = [&](key_operation what, const char* name, const char* help) {
        auto [command, options] =
            line.add<subject_options>(keys, name, help, [what](const subject_options& o) { return run_keys(o.mesh, what, o.subject); });
        if (what == key_operation::install) {
            command.add_option("FILE", options.subject, "The new key, made by peerd keygen")->required();
        } else if (what != key_operation::list) {
            command.add_option("FINGERPRINT", options.subject, "As list shows it, 8 hex digits")
                ->required()
                ->check(check_by(fingerprint_of));
        }
        add_mesh_options(command, options.mesh, "an array");
    };
    add(key_operation::list, "list", "List each member's keys");
    add(key_operation::install, "install", "Make every member accept a new key");
    add(key_operation::use, "use", "Make every member encrypt with an installed key");
    add(key_operation::remove, "remove", "Make every member reject an old key");

    auto [command, keygen] =
        line.add<subject_options>("keygen", "Write a new cluster key into a new file that only its owner can read", run_keygen);
    command.add_option("FILE", keygen.subject, "Output file; must not exist")->required();
    add_json_option(command, keygen.mesh.json, "an object with its fingerprint");
}

}  // namespace peerd
