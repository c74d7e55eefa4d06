// Processes with certificates that `peerd certs` made: members, a caller, strangers, and files exchanged while all run.
#include <cluster/agent.hpp>

#include <catch2/catch.hpp>

#include <chrono>
#include <string>
#include <vector>

namespace covey_test_cluster_certificates {  // so that test files can be compiled together

using namespace covey_test;
using namespace std::chrono_literals;

namespace {

void peerd_makes(std::vector<std::string> arguments) {
    process p = peerd(std::move(arguments));
    const int code = p.wait();
    INFO(p.err());
    REQUIRE(code == 0);
}

/// What a process needs to show the certificate of `name`, whose files are in `directory`.
std::vector<std::string> with(const std::string& directory, const std::string& name, const std::string& authority) {
    return {"COVEY_CERTIFICATE_FILE=" + directory + "/" + name + ".crt", "COVEY_PRIVATE_KEY_FILE=" + directory + "/" + name + ".key",
            "COVEY_AUTHORITY_FILE=" + authority};
}

}  // namespace

TEST_CASE("certificates made by peerd, exchanged while everything runs", "[waits]") {
    temporary_directory directory;
    const std::string key = directory.file("cluster.key"), old_ca = directory.file("old"), new_ca = directory.file("new"),
                      machine = directory.file("machine"), believed = directory.file("believed.crt");
    peerd_makes({"keygen", key});
    peerd_makes({"certs", "authority", old_ca});
    peerd_makes({"certs", "authority", new_ca});
    for (const std::string name : {"node-1", "node-2"}) peerd_makes({"certs", "issue", old_ca, name, "--out", machine});
    peerd_makes({"certs", "issue", new_ca, "node-3", "--out", machine});
    peerd_makes({"certs", "issue", old_ca, "viewer", "--role", "call", "--days", "1", "--out", machine});
    process again = peerd({"certs", "issue", old_ca, "node-1", "--out", machine});
    CHECK(again.wait() == 1);
    CHECK(has(again.err(), machine + "/node-1.key: exists already"));
    directory.write("believed.crt", read_file(old_ca + "/authority.crt"));
    const auto member = [&](const std::string& name) {
        std::vector<std::string> environment = with(machine, name, believed);
        environment.push_back("COVEY_KEY_FILE=" + key);
        return environment;
    };

    agent a({.environment = member("node-1")});
    agent b({.join = {a.address()}, .environment = member("node-2")});
    CHECK(a.sees(2));
    CHECK(b.reaches(a));

    // A caller: it sees them, calls them, and is not seen.
    agent caller({.join = {b.address()}, .environment = with(machine, "viewer", believed)});
    CHECK(caller.sees(2));
    CHECK(caller.reaches(a));
    CHECK(caller.reaches(b));
    CHECK(a.sees(2));
    process members({program("peerd"), "members", "--address", a.address(), "--certificate", machine + "/viewer.crt", "--private-key",
                     machine + "/viewer.key", "--authority", believed});
    const int code = members.wait();
    INFO(members.err());
    CHECK(code == 0);
    CHECK(has(members.out(), a.id()));
    CHECK(has(members.out(), b.id()));
    CHECK_FALSE(has(members.out(), caller.id()));

    // The key alone opens no link any more, and both sides say so.
    agent with_key({.join = {a.address()}, .environment = {"COVEY_KEY_FILE=" + key}, .embedded = true});
    CHECK(has(with_key.expect_error("", 10s), "with a certificate, not with the cluster key"));
    CHECK(has(a.expect_error("", 10s), "wants a certificate"));

    // One of an authority that is not believed yet keeps trying, and comes in once the file of the others names that authority, too.
    const std::string both = read_file(old_ca + "/authority.crt") + read_file(new_ca + "/authority.crt");
    std::vector<std::string> early = with(machine, "node-3", directory.write("both.crt", both));
    early.push_back("COVEY_KEY_FILE=" + key);
    agent c({.join = {a.address()}, .environment = early, .embedded = true});
    CHECK(has(c.expect_error("", 10s), "is not trusted there"));
    CHECK(a.sees(2));
    directory.write("believed.crt", both);
    CHECK(a.sees(c, 60s));
    // Each of them reads its files when it next looks: b may know c from a while it does not believe it yet.
    const auto end = std::chrono::steady_clock::now() + limit(60s);
    bool is_believed = false;
    while (!is_believed && std::chrono::steady_clock::now() < end) is_believed = c.reaches(b);
    CHECK(is_believed);
    CHECK(caller.sees(c, 60s));
    CHECK(caller.reaches(c));
}

}  // namespace covey_test_cluster_certificates
