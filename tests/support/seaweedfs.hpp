// An S3 server on loopback: SeaweedFS.
#pragma once

#include <cluster/process.hpp>
#include <support/s3_environment.hpp>

#include <concepts>
#include <cstdio>
#include <set>
#include <stdexcept>
#include <thread>

namespace covey_test {

/// Starts a server, and points the AWS environment variables at it.
class seaweedfs {
public:
    explicit seaweedfs(const std::string& weed) : m_port(unused_port()), m_server(arguments(weed)) { m_environment.use_s3_at(m_port); }
    /// The server puts a socket for each gRPC port in /tmp.
    ~seaweedfs() {
        for (const std::string& socket : m_sockets) std::remove(socket.c_str());
    }

    /// Returns "127.0.0.1:PORT".
    std::string endpoint() const { return "127.0.0.1:" + m_port; }

    /// Repeats `upload` until it does not throw, which takes about 15 seconds. The first upload creates its bucket.
    void wait_until_writable(std::invocable auto upload) const {
        const auto deadline = std::chrono::steady_clock::now() + limit(std::chrono::seconds(120));
        for (;;) {
            try {
                return upload();
            } catch (const std::exception& failure) {
                if (std::chrono::steady_clock::now() > deadline || !is_running(m_server.pid())) {
                    throw std::runtime_error(std::string("the S3 server did not start: ") + failure.what() + "\n" +
                                             read_file(m_folder.file("log")));
                }
                std::this_thread::sleep_for(std::chrono::milliseconds(100));
            }
        }
    }

private:
    std::string unused_port() {
        for (int attempt = 0; attempt < 100; ++attempt) {
            if (const unsigned short port = free_port(); m_ports.insert(port).second) return std::to_string(port);
        }
        throw std::runtime_error("there are not enough free ports for the S3 server");
    }

    std::vector<std::string> arguments(const std::string& weed) {
        const std::string identities = std::string(R"({"identities": [{"name": "test", "actions": ["Admin", "Read", "Write", "List"], )") +
                                       R"("credentials": [{"accessKey": ")" + s3_environment::access_key + R"(", "secretKey": ")" +
                                       s3_environment::secret_key + R"("}]}]})";
        const std::string script = R"(cd "$0" && exec "$@" -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false)"
                                   " -master.volumeSizeLimitMB=64 -master.peers=none -volume.max=100 -volume.minFreeSpace=0"
                                   " -s3 -s3.port.iceberg=0 >log 2>&1";
        std::vector<std::string> result{"/bin/sh", "-c", script, m_folder.path(), weed, "-logtostderr", "server", "-s3.port=" + m_port};
        result.push_back("-filer.localSocket=" + m_folder.file("filer.sock"));
        result.push_back("-s3.localSocket=" + m_folder.file("s3.sock"));
        result.push_back("-s3.config=" + m_folder.write("identities.json", identities));
        for (const std::string service : {"master", "volume", "filer", "s3"}) {
            if (service != "s3") result.push_back(("-" + service).append(".port=").append(unused_port()));
            const std::string port = unused_port();
            result.push_back(("-" + service).append(".port.grpc=").append(port));
            m_sockets.push_back(("/tmp/seaweedfs-" + service).append("-grpc-").append(port).append(".sock"));
        }
        return result;
    }

    temporary_directory m_folder;
    std::set<unsigned short> m_ports;
    std::vector<std::string> m_sockets;
    std::string m_port;
    s3_environment m_environment;
    process m_server;
};

}  // namespace covey_test
