// An S3 server on loopback: SeaweedFS, whose program the environment variable COVEY_TEST_WEED names.
#pragma once

#include <cluster/process.hpp>
#include <covey/data/detail/arrow.hpp>
#include <covey/data/detail/output.hpp>

#include <arrow/util/config.h>

#include <cstdio>
#include <cstdlib>
#include <map>
#include <optional>
#include <set>
#include <thread>

namespace covey_test {

/// Starts a server with one bucket, and points this process's AWS environment variables at it until it is destroyed. Child processes
/// inherit them. The server accepts uploads only after about 15 seconds, so use one server for many checks.
class s3_server {
public:
    static constexpr const char* access_key = "test-access-key";
    static constexpr const char* secret_key = "test/secret+key";

    /// Returns why no server can be started, or an empty string.
    static std::string unavailable() {
#ifdef ARROW_S3
        const char* weed = std::getenv("COVEY_TEST_WEED");
        return weed != nullptr && *weed != '\0' ? "" : "COVEY_TEST_WEED does not name the program `weed` of SeaweedFS";
#else
        return "Arrow was built without S3";
#endif
    }

    s3_server() : m_endpoint("127.0.0.1:" + unused_port()), m_server(arguments()) {
        m_environment.set("AWS_EC2_METADATA_DISABLED", "true");
        m_environment.set("AWS_ENDPOINT_URL", "http://" + m_endpoint);
        m_environment.set("AWS_ENDPOINT_URL_S3", "http://" + m_endpoint);
        m_environment.set("AWS_REGION", "us-east-1");
        m_environment.set("AWS_ACCESS_KEY_ID", access_key);
        m_environment.set("AWS_SECRET_ACCESS_KEY", secret_key);
        m_environment.set("AWS_SESSION_TOKEN", "");
        m_environment.set("AWS_CONFIG_FILE", m_folder.file("none"));
        m_environment.set("AWS_SHARED_CREDENTIALS_FILE", m_folder.file("none"));
        m_environment.set("no_proxy", "127.0.0.1");
        wait_until_writable();
    }

    /// The server puts a socket for each gRPC port in /tmp, and has no option to move them.
    ~s3_server() {
        for (const std::string& socket : m_sockets) std::remove(socket.c_str());
    }

    /// Returns "127.0.0.1:PORT".
    const std::string& endpoint() const { return m_endpoint; }
    /// Returns the URI of a key in the bucket.
    static std::string uri(const std::string& key) { return "s3://test-bucket/" + key; }

private:
    class environment {
    public:
        environment() = default;
        environment(const environment&) = delete;
        environment& operator=(const environment&) = delete;
        ~environment() {
            for (const auto& [name, value] : m_before) value ? ::setenv(name.c_str(), value->c_str(), 1) : ::unsetenv(name.c_str());
        }

        void set(const char* name, const std::string& value) {
            const char* before = std::getenv(name);
            m_before.emplace(name, before == nullptr ? std::nullopt : std::optional<std::string>(before));
            ::setenv(name, value.c_str(), 1);
        }

    private:
        std::map<std::string, std::optional<std::string>> m_before;
    };

    std::string unused_port() {
        for (int attempt = 0; attempt < 100; ++attempt) {
            if (const unsigned short port = free_port(); m_ports.insert(port).second) return std::to_string(port);
        }
        throw std::runtime_error("there are not enough free ports for the S3 server");
    }

    std::vector<std::string> arguments() {
        const char* weed = std::getenv("COVEY_TEST_WEED");
        if (weed == nullptr) throw std::runtime_error(unavailable());
        const std::string identities = std::string(R"({"identities": [{"name": "test", "actions": ["Admin", "Read", "Write", "List"], )") +
                                       R"("credentials": [{"accessKey": ")" + access_key + R"(", "secretKey": ")" + secret_key +
                                       R"("}]}]})";
        // The log goes to a file, because the server would block on a pipe that nobody reads.
        std::vector<std::string> result{"/bin/sh",
                                        "-c",
                                        R"(cd "$0" && exec "$@" >log 2>&1)",
                                        m_folder.path(),
                                        weed,
                                        "-logtostderr",
                                        "server",
                                        "-dir=.",
                                        "-ip=127.0.0.1",
                                        "-ip.bind=127.0.0.1",
                                        "-master.telemetry=false",
                                        "-master.volumeSizeLimitMB=64",
                                        "-master.peers=none",
                                        "-volume.max=100",
                                        "-volume.minFreeSpace=0",
                                        "-filer.localSocket=" + m_folder.file("filer.sock"),
                                        "-s3",
                                        "-s3.config=" + m_folder.write("identities.json", identities),
                                        "-s3.localSocket=" + m_folder.file("s3.sock"),
                                        "-s3.port.iceberg=0",
                                        "-s3.port=" + m_endpoint.substr(m_endpoint.find(':') + 1)};
        for (const std::string service : {"master", "volume", "filer", "s3"}) {
            if (service != "s3") result.push_back("-" + service + ".port=" + unused_port());
            const std::string port = unused_port();
            result.push_back(("-" + service + ".port.grpc=").append(port));
            m_sockets.push_back(("/tmp/seaweedfs-" + service + "-grpc-").append(port).append(".sock"));
        }
        return result;
    }

    /// The first upload creates the bucket.
    void wait_until_writable() const {
        const auto deadline = std::chrono::steady_clock::now() + limit(std::chrono::seconds(60));
        for (;;) {
            try {
                covey::data::detail::open_writer({}, uri("_ready"), arrow::schema({arrow::field("a", arrow::int8())}), 0)->finish();
                return;
            } catch (const covey::data::data_error& error) {
                if (std::chrono::steady_clock::now() > deadline || !is_running(m_server.pid())) {
                    throw std::runtime_error(std::string("the S3 server did not start: ") + error.what() + "\n" +
                                             read_file(m_folder.file("log")));
                }
                std::this_thread::sleep_for(std::chrono::milliseconds(100));
            }
        }
    }

    temporary_directory m_folder;
    std::set<unsigned short> m_ports;
    std::vector<std::string> m_sockets;
    std::string m_endpoint;
    environment m_environment;
    process m_server;
};

}  // namespace covey_test
