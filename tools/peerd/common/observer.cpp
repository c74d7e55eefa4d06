#include <peerd/common/observer.hpp>

#include <covey/call/service.hpp>
#include <covey/net/asio_environment.hpp>
#include <covey/sched/pool.hpp>
#include <covey/task/timeout.hpp>
#include <covey/util/files.hpp>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <fstream>
#include <iterator>
#include <optional>
#include <string_view>
#include <thread>
#include <utility>

#include <netdb.h>
#include <sys/socket.h>

namespace peerd {

namespace {

using namespace std::chrono_literals;

constexpr auto answer_limit = 3s;
/// The table has arrived when it did not grow for so long.
constexpr auto settled_after = 200ms;

}  // namespace

std::string words_of(const std::exception& e) {
    const auto* const thrown = dynamic_cast<const covey::remote_error*>(&e);
    return thrown != nullptr ? thrown->message() : e.what();
}

std::string address_toward(const std::string& host_and_port) {
    const std::size_t colon = host_and_port.rfind(':');
    if (colon == std::string::npos) {
        throw covey::error(covey::errc::bad_address,
                           "\"" + host_and_port + "\" is not an address; write host:port, such as 127.0.0.1:7400");
    }
    std::string host = host_and_port.substr(0, colon);
    if (host.size() > 2 && host.front() == '[' && host.back() == ']') host = host.substr(1, host.size() - 2);
    addrinfo hints{};
    hints.ai_socktype = SOCK_DGRAM;
    addrinfo* first = nullptr;
    if (const int error = getaddrinfo(host.c_str(), host_and_port.c_str() + colon + 1, &hints, &first); error != 0) {
        throw covey::error(covey::errc::unreachable, "\"" + host_and_port + "\" cannot be looked up: " + gai_strerror(error) +
                                                         "; check the name, or use a numeric address");
    }
    const std::unique_ptr<addrinfo, void (*)(addrinfo*)> found(first, freeaddrinfo);
    for (const addrinfo* a = first; a != nullptr; a = a->ai_next) {
        const covey::util::descriptor probe(socket(a->ai_family, a->ai_socktype | SOCK_CLOEXEC, a->ai_protocol));
        sockaddr_storage local{};
        auto* const generic = reinterpret_cast<sockaddr*>(&local);
        socklen_t size = sizeof local;
        const bool known = probe && connect(probe.get(), a->ai_addr, a->ai_addrlen) == 0 && getsockname(probe.get(), generic, &size) == 0;
        char text[NI_MAXHOST];
        if (known && getnameinfo(generic, size, text, sizeof text, nullptr, 0, NI_NUMERICHOST) == 0) {
            return local.ss_family == AF_INET6 ? "[" + std::string(text) + "]:0" : std::string(text) + ":0";
        }
    }
    throw covey::error(covey::errc::unreachable, "no route to " + host_and_port);
}

namespace {

/// The real environment, but silent, for what goes wrong is thrown. Where COVEY_LOG asks for a log there is one.
class quiet_environment final : public covey::environment {
public:
    explicit quiet_environment(covey::pool& on) : m_real(on) {}

    void log(covey::log_level level, std::string_view line) noexcept override {
        if (m_loud) m_real.log(level, line);
    }
    void post(std::coroutine_handle<> work) noexcept override { m_real.post(work); }
    covey::time_point now() const noexcept override { return m_real.now(); }
    void arm(covey::timer& t, covey::time_point when) override { m_real.arm(t, when); }
    bool cancel(covey::timer& t) noexcept override { return m_real.cancel(t); }
    std::uint64_t random() noexcept override { return m_real.random(); }
    unsigned concurrency() const noexcept override { return m_real.concurrency(); }
    std::unique_ptr<covey::datagram_socket> open_datagram(const covey::endpoint& local,
                                                          std::shared_ptr<covey::datagram_handler> handler) override {
        return m_real.open_datagram(local, std::move(handler));
    }
    std::unique_ptr<covey::stream_listener> listen(const covey::endpoint& local, covey::accept_callback accepted) override {
        return m_real.listen(local, std::move(accepted));
    }
    void connect(const covey::endpoint& to, covey::duration timeout, covey::connect_callback done) override {
        m_real.connect(to, timeout, std::move(done));
    }
    std::vector<covey::endpoint> resolve(std::string_view host_and_port) override { return m_real.resolve(host_and_port); }
    void look_up(std::string host_and_port, covey::look_up_callback done) override {
        m_real.look_up(std::move(host_and_port), std::move(done));
    }

private:
    covey::asio_environment m_real;
    const bool m_loud = std::getenv("COVEY_LOG") != nullptr;
};

covey::peer_config config_of(const mesh_options& options, const char* name, std::vector<std::string> settings) {
    covey::peer_config config;
    config.bind = address_toward(options.address);
    config.join = {options.address};
    set_trust(config, options);
    config.name = name;
    config.role = covey::member_role::observer;
    config.settings = std::move(settings);
    if (options.refuses_calls) config.on_start = [](covey::peer& joining) { joining.services().calls().refuse_calls(); };
    return config;
}

/// Lets later commands reach the cluster when the machine that they know is down.
void remember_addresses(const std::string& path, const covey::mesh::view& seen) try {
    constexpr std::size_t max_addresses = 8;
    std::vector<std::string> known;
    std::ifstream file(path);
    for (std::string line; std::getline(file, line);) known.push_back(line);
    std::vector<std::string> all;
    for (const covey::member& m : seen.members) {
        if (m.label("state") && !m.label("covey.worker") && all.size() < max_addresses) all.push_back(to_string(m.address()));
    }
    const auto is_known = [&known](const std::string& each) { return std::ranges::count(known, each) != 0; };
    if (all.empty() || (std::ranges::all_of(all, is_known) && std::ranges::count(all, known.at(0)) != 0)) return;
    std::ranges::copy_if(known, std::back_inserter(all), [&all](const std::string& each) { return std::ranges::count(all, each) == 0; });
    covey::util::replacement updated(path);
    for (std::size_t i = 0; i < std::min(all.size(), 2 * max_addresses); ++i) updated.write(all[i] + "\n");
    updated.commit();
} catch (const std::system_error&) {
    // The command does not depend on it.
}

}  // namespace

void set_trust(covey::peer_config& config, const mesh_options& options) {
    config.cluster = options.cluster;
    config.cluster_protocol = options.is_of_job ? 0 : cluster_protocol;
    config.key_file = options.key_file;
    config.certificate_file = options.certificates.certificate;
    config.private_key_file = options.certificates.private_key;
    config.authority_file = options.certificates.authority;
}

/// They end in this order: the peer, then the threads, whose last handlers still use the environment, then that.
struct observer::state {
    std::unique_ptr<quiet_environment> environment;
    std::unique_ptr<covey::pool> workers = std::make_unique<covey::pool>(covey::pool_options{.threads = 1, .skip_pauses = true});
    std::unique_ptr<covey::peer> self;
};

observer::observer(const mesh_options& options, const char* name, std::vector<std::string> settings)
    : m_options(options), m_state(std::make_unique<state>()) {
    m_state->environment = std::make_unique<quiet_environment>(*m_state->workers);
    m_state->self = std::make_unique<covey::peer>(*m_state->environment, config_of(options, name, std::move(settings)));
}

// A peer on a caller's environment does not wait for the cleanup of cancelled calls, which needs the threads.
observer::~observer() {
    self().close();
    static_cast<void>(self().drain(2s));
}

covey::peer& observer::self() noexcept { return *m_state->self; }

std::vector<covey::member> observer::members() {
    using clock = std::chrono::steady_clock;
    self().run(self().wait_until_joined(answer_limit));
    const auto give_up = clock::now() + answer_limit;
    std::vector<covey::member> best;
    auto grown = clock::now();
    while (clock::now() < give_up) {
        std::vector<covey::member> now = self().mesh_members();
        std::erase_if(now, [&](const covey::member& m) { return m.id() == self().id(); });
        if (now.size() > best.size()) grown = clock::now();
        best = std::move(now);
        if (!best.empty() && clock::now() - grown >= settled_after) break;
        std::this_thread::sleep_for(20ms);
    }
    if (!best.empty()) return best;
    throw covey::error(covey::errc::unreachable,
                       "the member at " + m_options.address + " reports no members; try again, or ask another one");
}

covey::mesh::view observer::view() {
    // Whoever refuses this peer, or is not there, shows in this.
    self().run(self().wait_until_joined(answer_limit));
    std::optional<covey::error> why;
    for (const covey::endpoint& e : self().env().resolve(m_options.address)) {
        try {
            covey::mesh::view seen = self().run(self().view_at(e));
            if (!m_options.address_book.empty()) remember_addresses(std::exchange(m_options.address_book, {}), seen);
            return seen;
        } catch (const covey::error& failure) {
            if (!why) why = failure;
        }
    }
    throw why.value_or(covey::error(covey::errc::unreachable, m_options.address + " has no address any more"));
}

void observer::wait_for(covey::peer_id id) {
    const auto knows = [](covey::peer& self, covey::peer_id who) -> covey::task<void> {
        for (;;) {
            const std::uint64_t seen = self.change_count();
            if (self.find(who)) co_return;
            co_await self.next_change(seen);
        }
    };
    self().run(covey::timeout(knows(self(), id), 5s));
}

}  // namespace peerd
