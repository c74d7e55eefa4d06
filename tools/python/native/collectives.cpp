#include <python/native/collectives.hpp>
#include <python/native/pool.hpp>
#include <python/native/submission.hpp>

#include <covey/group/cpu_group.hpp>
#include <covey/mesh/view.hpp>

#include <array>

#include <ifaddrs.h>
#include <netdb.h>

namespace pycovey {

using covey::errc;
using covey::task;

namespace {

/// A peer service.
struct known_gangs {
    std::mutex mutex;
    std::map<std::string, std::weak_ptr<local_ranks>> by_name;
};

std::string interface_with(const std::string& host) {
    ifaddrs* first = nullptr;
    if (::getifaddrs(&first) != 0) return {};
    const std::unique_ptr<ifaddrs, void (*)(ifaddrs*)> all(first, &::freeifaddrs);
    for (std::array<char, NI_MAXHOST> text{}; first != nullptr; first = first->ifa_next) {
        const bool has_text = first->ifa_addr != nullptr && ::getnameinfo(first->ifa_addr, sizeof(sockaddr_storage), text.data(),
                                                                          text.size(), nullptr, 0, NI_NUMERICHOST) == 0;
        if (has_text && host == text.data()) return first->ifa_name;
    }
    return {};
}

template <class T, class Reduction>
task<void> reduce_as(std::span<std::uint8_t> sum, const std::vector<foreign::byte_view>* parts, const covey::cpu_group* hosts) {
    const std::span<T> elements(reinterpret_cast<T*>(sum.data()), sum.size() / sizeof(T));
    const extension::combination kernel =
        extension::builtin_combination(extension::operation_on<T, Reduction>(extension::collective::all_reduce, elements.size()));
    for (std::size_t i = 1; i < parts->size(); ++i)
        kernel.function(kernel.f, std::as_writable_bytes(sum).data(), std::as_bytes(*(*parts)[i]).data(), sum.size(), false);
    if (hosts != nullptr) co_await hosts->all_reduce(elements, Reduction());
}

using reducer = task<void> (*)(std::span<std::uint8_t>, const std::vector<foreign::byte_view>*, const covey::cpu_group*);

template <class T>
constexpr std::array<reducer, 4> reducers_of{&reduce_as<T, covey::sum_t>, &reduce_as<T, covey::product_t>, &reduce_as<T, covey::minimum_t>,
                                             &reduce_as<T, covey::maximum_t>};

reducer reducer_for(const collective& what) {
    constexpr std::array all{reducers_of<float>, reducers_of<double>, reducers_of<std::int64_t>, reducers_of<std::uint64_t>};
    return all.at(static_cast<std::size_t>(what.of)).at(static_cast<std::size_t>(what.how));
}

std::string mismatch(std::size_t rank, const std::string& signature, std::size_t other_rank, const std::string& other) {
    return "rank " + std::to_string(rank) + " is at " + signature + ", and rank " + std::to_string(other_rank) + " at " + other;
}

/// The errors of the group of peers number those as its ranks, and name its own operations.
std::string describe_loss(const std::vector<covey::peer_id>& peers, covey::peer_id lost, const std::string& signature) {
    const auto first = std::ranges::find(peers, lost) - peers.begin(), last = first + std::ranges::count(peers, lost) - 1;
    const std::string who = first == last ? "rank " : "one of the ranks " + std::to_string(first) + " to ";
    return signature + " cannot finish, because " + who + std::to_string(last) + " (peer " + to_string(lost) + ") has failed or left";
}

task<std::shared_ptr<local_ranks>> find_ranks(std::string gang) {
    known_gangs& all = *covey::service_host::of(co_await covey::get_context()).get<known_gangs>();
    const std::lock_guard lock(all.mutex);
    const auto found = all.by_name.find(gang);
    co_return found != all.by_name.end() ? found->second.lock() : nullptr;
}

/// Notes the call that a rank is in. Throws if an earlier rank is in another.
void require_same_call(std::uint64_t& common, std::uint64_t gang_call, std::uint32_t rank) {
    if (common == 0) common = gang_call;
    if (gang_call == 0 || gang_call == common) return;
    throw covey::error(errc::bad_argument,
                       "rank " + std::to_string(rank) +
                           " is in another call of the gang than the ranks before it, because one has raised or returned early");
}

}  // namespace

/// Without a call, the gang has failed for that cause.
task<void> receive_departure(std::string gang, departure left) {
    const std::shared_ptr<local_ranks> ranks = co_await find_ranks(std::move(gang));
    if (ranks != nullptr && left.gang_call == 0) ranks->fail_for(left);
    if (ranks != nullptr && left.gang_call != 0) ranks->note(left);
}

task<std::optional<departure>> tell_fatal_departure(std::string gang) {
    const std::shared_ptr<local_ranks> ranks = co_await find_ranks(std::move(gang));
    co_return ranks != nullptr ? ranks->fatal_departure() : std::nullopt;
}

namespace {

task<void> send_departure(covey::peer_id to, std::string gang, departure left) {
    try {
        co_await covey::remote(covey::on(to, {.idempotent = true}), covey::control_fn<receive_departure>(), gang, left);
    } catch (const covey::error&) {
        // The loss of that host breaks the group.
    }
}

}  // namespace

struct local_ranks::round {
    std::map<std::uint32_t, collective> calls;  // by rank
    covey::event is_over;
    std::optional<result> output;
};

std::string own_host(const covey::call_service& calls) {
    const std::shared_ptr<const covey::mesh::view> view = calls.members();
    std::string text = to_string(view->find(calls.self())->address());
    text.erase(text.rfind(':'));
    std::erase_if(text, [](char each) { return each == '[' || each == ']'; });
    return text;
}

local_ranks::local_ranks(const actor_plan& plan, covey::service_host& host)
    : m_pool(host.get<interpreter_pool>()),
      m_name(plan.gang),
      m_peers(plan.rank_peers),
      m_count(static_cast<std::size_t>(std::ranges::count(m_peers, host.calls().self()))) {
    std::ranges::unique_copy(m_peers, std::back_inserter(m_other_hosts));
    std::erase(m_other_hosts, host.calls().self());
}

std::shared_ptr<local_ranks> local_ranks::of(covey::service_host& host, const actor_plan& plan, std::vector<std::string>* variables) {
    variables->push_back("COVEY_INTERFACE=" + interface_with(own_host(host.calls())));
    known_gangs& all = *host.get<known_gangs>();
    const std::lock_guard lock(all.mutex);
    std::erase_if(all.by_name, [](const auto& each) { return each.second.expired(); });
    std::shared_ptr<local_ranks> found = all.by_name[plan.gang].lock();
    if (found == nullptr) all.by_name[plan.gang] = found = std::make_shared<local_ranks>(plan, host);
    return found;
}

void local_ranks::fail(const std::string& why, std::optional<std::uint32_t> failed_rank) {
    std::unique_lock lock(m_mutex);
    if (m_failure.empty()) std::tie(m_failure, m_failed_rank) = std::tie(why, failed_rank);
    const std::shared_ptr<round> open = std::move(m_round);
    const std::shared_ptr<covey::cpu_group> hosts = std::move(m_hosts);
    lock.unlock();
    if (open != nullptr) open->is_over.set();
}

void local_ranks::fail_for(const departure& left) {
    std::unique_lock lock(m_mutex);
    if (m_failure.empty() && !m_fatal_departure) m_fatal_departure = left;
    lock.unlock();
    fail(left.cause, left.failed_rank);
}

std::optional<departure> local_ranks::fatal_departure() {
    const std::lock_guard lock(m_mutex);
    return m_fatal_departure;
}

task<void> local_ranks::adopt_departure_of(covey::peer_id host) {
    if (fatal_departure()) co_return;
    try {
        const covey::call_options options{.deadline = std::chrono::seconds(5)};
        const std::optional<departure> left =
            co_await covey::remote(covey::on(host, options), covey::control_fn<tell_fatal_departure>(), m_name);
        if (left) fail_for(*left);
    } catch (const covey::error&) {
        // The loss of that host is the cause.
    } catch (const covey::stopped&) {
        // The caller fails the gang all the same.
    }
}

void local_ranks::leave(std::uint64_t gang_call, std::string cause, std::optional<std::uint32_t> failed_rank) {
    std::unique_lock lock(m_mutex);
    const departure left{gang_call, m_rounds, std::move(cause), failed_rank};
    lock.unlock();
    if (!note(left)) return;
    for (const covey::peer_id each : m_other_hosts) m_pool->spawn(send_departure(each, m_name, left));
}

const departure* local_ranks::departure_from(std::uint64_t gang_call) const {
    const auto found = std::ranges::find(m_departures, gang_call, &departure::gang_call);
    return found != m_departures.end() ? &*found : nullptr;
}

bool local_ranks::note(const departure& left) {
    constexpr std::size_t max_departures = 1024;  // a rank that is further behind fails when another enters a collective
    std::unique_lock lock(m_mutex);
    if (departure_from(left.gang_call) != nullptr) return false;
    if (m_departures.size() == max_departures) m_departures.pop_back();
    m_departures.push_front(left);
    lock.unlock();
    fail_if_deserted();
    return true;
}

void local_ranks::fail_if_deserted() {
    departure failure;
    std::unique_lock lock(m_mutex);
    if (m_round == nullptr) return;
    for (const auto& [rank, each] : m_round->calls) {
        const departure* const left = departure_from(each.gang_call);
        if (left == nullptr || left->rounds > m_rounds) continue;
        failure.failed_rank = left->failed_rank;
        failure.cause = each.signature + " cannot finish, because " + left->cause;
    }
    lock.unlock();
    if (failure.cause.empty()) return;
    for (const covey::peer_id each : m_other_hosts) m_pool->spawn(send_departure(each, m_name, failure));
    fail_for(failure);
}

task<void> local_ranks::join_hosts() {
    if (m_count == m_peers.size()) co_return;
    const covey::async_mutex::guard turn = co_await m_joining.lock();
    if (std::exchange(m_has_joined, true)) co_return;
    std::vector<covey::peer_id> distinct = m_peers;
    distinct.erase(std::unique(distinct.begin(), distinct.end()), distinct.end());
    const covey::call_service* const calls = co_await own_calls();
    const covey::cpu_group joined = co_await covey::cpu_group::join(m_name, distinct.size(), std::chrono::hours(24 * 365));
    auto hosts =
        std::make_shared<covey::cpu_group>(co_await joined.split(0, std::ranges::find(distinct, calls->self()) - distinct.begin()));
    const std::lock_guard lock(m_mutex);
    if (m_failure.empty()) m_hosts = std::move(hosts);
}

task<result> local_ranks::perform(const std::map<std::uint32_t, collective>* calls) {
    const collective& first = calls->begin()->second;
    std::unique_lock lock(m_mutex);
    const std::shared_ptr<covey::cpu_group> hosts = m_hosts;
    lock.unlock();
    if (hosts == nullptr && m_count != m_peers.size()) throw covey::error(errc::group_broken, "the gang's hosts are not connected");
    std::uint64_t gang_call = 0;
    for (const auto& [rank, each] : *calls) require_same_call(gang_call, each.gang_call, rank);
    std::vector<std::size_t> sizes;  // of each host's ranks together
    if (hosts != nullptr) {
        const std::tuple<std::uint32_t, std::string, std::uint64_t> own(first.rank, first.signature, std::exchange(gang_call, 0));
        std::vector<std::tuple<std::uint32_t, std::string, std::uint64_t>> all;
        co_await hosts->all_gather(own, all);
        const std::string& expected = std::get<std::string>(all.front());
        for (const auto& [rank, signature, its_call] : all) {
            require_same_call(gang_call, its_call, rank);
            if (signature != expected) throw covey::error(errc::bad_argument, mismatch(0, expected, rank, signature));
        }
        for (const covey::peer_id each : hosts->members())
            sizes.push_back(first.size * static_cast<std::size_t>(std::ranges::count(m_peers, each)));
    }
    if (first.is == collective::kind::barrier) co_return result();
    std::vector<foreign::byte_view> parts;
    for (const auto& [rank, each] : *calls) {
        if (each.data) parts.push_back(co_await each.data.get());
        if (each.data && parts.back()->size() != first.size)
            throw covey::error(errc::bad_argument, "a rank's data has another size than it says");
    }
    const bool gathers = first.is == collective::kind::all_gather;
    covey::buffer<std::uint8_t> bytes = covey::allocate<std::uint8_t>(first.size * (gathers ? m_peers.size() : 1));
    const std::span<std::uint8_t> output(bytes.data(), bytes.size());
    const std::span<std::uint8_t> own = output.subspan(gathers ? first.rank * first.size : 0, first.size * (gathers ? m_count : 1));
    for (std::size_t i = 0; i < parts.size() && (gathers || i == 0); ++i) std::ranges::copy(*parts[i], own.subspan(i * first.size).begin());
    if (first.is == collective::kind::all_reduce) co_await reducer_for(first)(output, &parts, hosts.get());
    if (hosts != nullptr && gathers) co_await hosts->all_gather(own, output, sizes);
    if (hosts != nullptr && first.is == collective::kind::broadcast) {
        const auto root = std::ranges::find(hosts->members(), m_peers.at(first.root)) - hosts->members().begin();
        co_await hosts->broadcast(output, static_cast<std::size_t>(root));
    }
    const covey::byte_object stored = co_await covey::put(std::move(bytes));
    result made = with_handle(stored);
    made.fetched.emplace(stored, std::make_shared<const foreign::byte_view>(co_await stored.get()));
    co_return made;
}

task<result> local_ranks::run(collective what) {
    std::unique_lock lock(m_mutex);
    if (m_round == nullptr) m_round = std::make_shared<round>();
    const std::shared_ptr<round> now = m_round;
    const std::string signature = what.signature;
    std::string problem = m_failure;
    if (problem.empty() && now->calls.contains(what.rank)) problem = "rank " + std::to_string(what.rank) + " is in two collectives at once";
    if (const auto other = now->calls.begin(); problem.empty() && other != now->calls.end() && other->second.signature != what.signature)
        problem = mismatch(other->first, other->second.signature, what.rank, what.signature);
    if (problem.empty()) now->calls.emplace(what.rank, std::move(what));
    const bool is_last = problem.empty() && now->calls.size() == m_count;
    lock.unlock();
    fail_if_deserted();
    covey::peer_id lost;
    try {
        if (is_last) {
            result output = co_await perform(&now->calls);
            lock.lock();
            if (m_round == now) now->output = std::move(output);
            if (m_round == now) m_round = nullptr;
            ++m_rounds;
            lock.unlock();
            now->is_over.set();
        }
        if (problem.empty()) co_await now->is_over.wait();
    } catch (const covey::error& e) {
        if (e.code() == errc::group_broken && std::ranges::count(m_peers, e.peer()) != 0) lost = e.peer();
        problem = lost ? describe_loss(m_peers, lost, signature) : extension::without_code(e.code(), e.what());
    } catch (const covey::stopped&) {
        problem = "a rank was interrupted in a collective";
    }
    if (lost) co_await adopt_departure_of(lost);
    if (!problem.empty()) fail(problem);
    const std::lock_guard guard(m_mutex);
    if (problem.empty() && now->output) co_return *now->output;
    const std::string why = m_failure + "; form the gang again";
    if (!m_failed_rank) throw covey::error(errc::group_broken, why);
    co_return result(outcome_of(status::returned, std::to_string(*m_failed_rank) + " " + covey::error(errc::group_broken, why).what()));
}

task<result> take_part(collective what) {
    const std::shared_ptr<local_ranks> ranks = co_await find_ranks(what.gang);
    if (ranks == nullptr) throw covey::error(errc::group_broken, "the gang has ended");
    co_return co_await ranks->run(std::move(what));
}

}  // namespace pycovey
