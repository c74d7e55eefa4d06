// Runs a relay with one port. Each line of input is a command, which is answered with one line: JSON, or plain text after "!".
#include <peerd/relay/relay.hpp>

#include <covey/core/metrics.hpp>
#include <covey/sched/pool.hpp>
#include <covey/task/sync_wait.hpp>

#include <atomic>
#include <iomanip>
#include <iostream>
#include <iterator>
#include <numeric>
#include <sstream>
#include <utility>

namespace {

template <class T = std::string>
T next(std::istream& words) {
    T value{};
    words >> value;
    return value;
}

class driver {
public:
    void run(const std::string& command, std::istream& words) {
        if (command == "address") {
            std::cout << std::quoted(m_port->address());
        } else if (command == "hop") {
            const peerd::hop_address hop = m_relay.hop("127.0.0.1", "127.0.0.1");
            std::cout << std::quoted(hop.address + "," + hop.secret.substr(0, hop.secret.find('\n')));
        } else if (command == "users") {
            std::cout << m_relay.users(next(words));
        } else if (command == "log") {
            std::istringstream lines(m_port->take_access_log());
            std::cout << "[null";
            for (std::string line; std::getline(lines, line);) std::cout << ',' << line;
            std::cout << ']';
        } else if (command == "load") {
            print(m_port->load());
        } else if (command == "metrics") {
            print(covey::metrics::collect());
        } else if (command == "probe") {
            peerd::health_check check;
            words >> check.port;
            check.timeout = std::chrono::milliseconds(next<int>(words));
            words >> check.path >> check.token;
            std::cout << std::quoted(covey::sync_wait(m_pool, m_relay.probe(check)).complaint);
        } else {
            change(command, words);
            std::cout << "null";
        }
    }

private:
    void change(const std::string& command, std::istream& words) {
        if (command == "offer") {
            const std::string id = next(words);
            const auto port = next<std::uint16_t>(words);
            const std::string token = next(words);
            m_relay.offer(id, port, {token, static_cast<peerd::program_protocol>(next<int>(words))});
        } else if (command == "app") {
            add_app(words);
        } else if (command == "withdraw") {
            m_relay.withdraw(next(words));
        } else if (command == "replicas") {
            std::vector<peerd::replica_address> replicas;
            for (std::string word; words >> word;) {
                peerd::replica_address& added = replicas.emplace_back();
                added.only_has_sessions = word.starts_with('-');
                std::istringstream parts(word.substr(added.only_has_sessions ? 1 : 0));
                for (std::string* part : {&added.id, &added.hop.address, &added.hop.secret}) std::getline(parts, *part, ',');
            }
            m_port->set_replicas(replicas);
        } else if (command == "options") {
            peerd::route_options options;
            words >> options.max_in_flight >> options.max_waiting;
            options.wait_timeout = std::chrono::milliseconds(next<int>(words));
            words >> options.key;
            m_port->set_options(options);
        } else if (command == "tokens") {
            m_options.access.tokens = {std::istream_iterator<std::string>(words), {}};
            m_port->set_options(m_options);
        } else if (command == "refusing") {
            m_port->set_refusing(next<bool>(words));
        } else if (command == "close") {
            m_port->close();
        } else {
            throw std::runtime_error("unknown command");
        }
    }

    /// Takes NAME KEY=VALUE..., and makes that the app of later commands.
    void add_app(std::istream& words) {
        peerd::route_options options;
        options.app = next(words);
        peerd::access_rules& rules = options.access;
        for (std::string word; words >> word;) {
            const std::string value = word.substr(word.find('=') + 1);
            if (word.starts_with("host=")) rules.hosts.push_back(value);
            if (word.starts_with("prefix=")) rules.prefix = value;
            if (word.starts_with("model=")) rules.models.push_back(value);
            if (word.starts_with("token=")) rules.tokens.push_back(value);
            if (word.starts_with("public=")) rules.public_paths.push_back(value);
            if (word.starts_with("origin=")) rules.origins.push_back(value);
            if (word.starts_with("key=")) options.key = value;
            if (word.starts_with("timeout=")) options.request_timeout = std::chrono::milliseconds(std::stoi(value));
            if (word.starts_with("proxy=")) rules.trusted_proxies.push_back(peerd::parse_ip_network(value));
            rules.is_tcp |= word == "tcp";
            rules.is_mixed |= word == "mixed";
            rules.keeps_prefix |= word == "keep-prefix";
            options.logs_access |= word == "log";
        }
        rules.needs_token = !rules.tokens.empty();
        auto added = m_relay.listen(m_port->address(), [this] { ++m_demands; }, options);
        if (std::exchange(m_has_named_app, true)) m_other_apps.push_back(std::move(m_port));
        m_port = std::move(added);
        m_options = options;
    }

    void print(const peerd::port_load& load) const {
        std::cout << R"({"in_flight":)" << load.in_flight << R"(,"waiting":)" << load.waiting << R"(,"retries":)" << load.retries
                  << R"(,"failures":)" << load.failures << R"(,"seconds":)" << load.request_seconds << R"(,"demands":)" << m_demands;
        for (const peerd::replica_load& each : load.replicas)
            std::cout << ',' << std::quoted(each.id) << R"(:{"in_flight":)" << each.in_flight << R"(,"ejected":)" << each.is_ejected << '}';
        std::cout << '}';
    }

    /// Gives each metric's value and number of observations.
    static void print(const covey::metrics::snapshot& all) {
        std::cout << R"({"":0)";
        for (const covey::metrics::family& each : all.families) {
            for (const covey::metrics::sample& series : each.samples)
                std::cout << ',' << std::quoted(each.name) << ":[" << std::to_string(series.value) << ','
                          << std::reduce(series.buckets.begin(), series.buckets.end()) << ']';
        }
        std::cout << '}';
    }

    covey::pool m_pool{{.threads = 1}};
    std::atomic<int> m_demands{0};
    peerd::app_relay m_relay;
    std::unique_ptr<peerd::app_port> m_port = m_relay.listen("127.0.0.1:0", [this] { ++m_demands; });
    std::vector<std::unique_ptr<peerd::app_port>> m_other_apps;
    peerd::route_options m_options;  // of the last named app
    bool m_has_named_app = false;
};

}  // namespace

int main() {
    driver relay;
    for (std::string line; std::getline(std::cin, line); std::cout << std::endl) {
        std::istringstream words(line);
        try {
            relay.run(next(words), words);
        } catch (const std::runtime_error& e) {
            std::cout << '!' << e.what();
        }
    }
}
