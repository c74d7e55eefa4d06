#include <python/native/collectives.hpp>
#include <python/native/ensembles.hpp>
#include <python/native/instance.hpp>

#include <covey/actor/pool.hpp>
#include <covey/mesh/view.hpp>
#include <covey/place/gang.hpp>

#include <numeric>

#include <netinet/in.h>
#include <sys/socket.h>

namespace pycovey {

using covey::errc;
using covey::task;
using extension::pool_driver;

/// Its instances lose their handles, and so end, when it is destroyed.
class actor_pool {
public:
    explicit actor_pool(std::shared_ptr<pool_driver> started) noexcept : driver(std::move(started)) {}
    actor_pool(const actor_pool&) = delete;
    actor_pool& operator=(const actor_pool&) = delete;
    ~actor_pool() { driver->detach(); }

    const std::shared_ptr<pool_driver> driver;
    const call_ptr first_start = std::make_shared<call>();  ///< stands for it among the calls that wait for resources
};

/// Returns this peer's address and a free port, as NAME=value.
task<std::vector<std::string>> offer_rendezvous() {
    const covey::call_service& calls = *co_await own_calls();
    const extension::descriptor probe(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
    sockaddr_in address{};
    address.sin_family = AF_INET;
    socklen_t size = sizeof address;
    auto* const generic = reinterpret_cast<sockaddr*>(&address);
    if (::bind(probe.get(), generic, size) != 0 || ::getsockname(probe.get(), generic, &size) != 0)
        throw covey::error(errc::overloaded, "the host of rank 0 has no free port");
    std::vector<std::string> variables;
    variables.push_back("MASTER_ADDR=" + own_host(calls));
    variables.push_back("MASTER_PORT=" + std::to_string(ntohs(address.sin_port)));
    co_return variables;
}

namespace {

task<outcome> ask_instance(call* self, std::shared_ptr<actor_pool> pool, submission* what, bool is_concurrent) {
    const covey::call_options repeats{.retries = static_cast<int>(what->what.how.retries)};
    const order& sent = what->what;
    for (int attempt = 1;; ++attempt) {
        self->stops_on_cancel = true;
        if (self->is_done()) co_return outcome_of(status::cancelled);
        pool_driver::ticket turn(pool->driver);
        co_await turn.wait();
        const covey::actor<instance> to = extension::pooled<instance>::of(turn.instance());
        self->runs_at = to.where();
        self->stops_on_cancel = false;  // it is interrupted there instead, and keeps the instance until then
        if (self->is_done()) co_return outcome_of(status::cancelled);
        std::string loss;
        try {
            outcome answer = co_await deliver_method(self, to, what, is_concurrent, nullptr);
            if (is_stored(answer)) co_await keep_here(&answer);
            if (answer.is != status::failed || answer.code != errc::actor_lost) co_return answer;
            loss = extension::without_code(answer.code, answer.data.bytes.c_str());
            const covey::error lost(answer.has_run ? errc::peer_lost : errc::actor_lost, loss);
            if (!turn.on_error(lost, repeats, answer.has_run ? static_cast<int>(sent.attempt) + 1 : attempt))
                co_return failure_of(errc::peer_lost, loss + "; " + sent.how.title + " has no retries left");
            if (!answer.has_run) continue;
        } catch (const covey::error& e) {
            const bool may_have_run = e.code() == errc::peer_lost || e.code() == errc::link_lost;
            if (!turn.on_error(e, repeats, may_have_run ? static_cast<int>(sent.attempt) + 1 : attempt)) throw;
            if (!may_have_run) continue;
            loss = "the host of an instance of a pool was lost";
        }
        ++what->what.attempt;
        co_await send_warning(sent.printer, loss + "; " + sent.how.title + " runs again, which retries=0 would forbid");
    }
}

/// Returns the slots in the order of their ranks, which follow each other on each host.
std::vector<std::size_t> slots_by_rank(const covey::gang& slots) {
    std::vector<std::size_t> all(slots.size());
    std::iota(all.begin(), all.end(), std::size_t{0});
    std::ranges::sort(all, {}, [&slots](std::size_t each) { return slots.peer(each); });
    return all;
}

/// _ranks.py adjusts them to the GPUs that the rank sees.
void add_rank_variables(std::vector<std::string>& to, const std::vector<covey::peer_id>& peers, std::size_t rank) {
    const auto [first, end] = std::ranges::equal_range(peers, peers[rank]);
    std::size_t hosts_before = 0;
    for (auto each = peers.begin(); each != first; ++each) hosts_before += *each != each[1] ? 1 : 0;
    const auto add = [&to](const char* name, auto value) { to.push_back(name + std::to_string(value)); };
    add("RANK=", rank);
    add("WORLD_SIZE=", peers.size());
    add("LOCAL_RANK=", static_cast<std::ptrdiff_t>(rank) - (first - peers.begin()));
    add("LOCAL_WORLD_SIZE=", end - first);
    add("GROUP_RANK=", hosts_before);
}

}  // namespace

task<result> send_spawn_pool(std::shared_ptr<mailbox> news, submission what, covey::actor_pool_options options, actor_plan plan) {
    co_await prepare_constructor(&what);
    plan.reports_start = !what.needs.empty();
    const bool is_reported = plan.reports_start && options.min_instances != 0;
    auto driver = std::make_shared<pool_driver>(options, extension::pooled<instance>::factory(what.what, std::move(plan)));
    result made;
    made.pool = std::make_shared<actor_pool>(driver);
    made.pool->first_start->id = what.what.id;
    if (is_reported) news->add_waiting(what.needs, made.pool->first_start);
    pool_driver::launch(std::move(driver), co_await covey::get_context());
    co_return made;
}

task<result> send_to_pool(call* self, call_ptr creation, submission what, bool is_concurrent) {
    const result_ptr created = co_await created_by(std::move(creation));
    const covey::duration limit = std::exchange(what.options.deadline, {});
    const std::size_t own_objects = what.needed.size();
    for (extension::flow_inputs inputs(what.inputs);;) {
        if (!what.inputs.empty()) set_inputs(what.what, what.needed, own_objects, co_await inputs.wait());
        task<outcome> asking = extension::with_deadline(ask_instance(self, created->pool, &what, is_concurrent), limit);
        outcome answer;
        try {
            answer = co_await std::move(asking);
        } catch (const pickled_exception& e) {
            if (e.refused_by) throw covey::error(errc::build_mismatch, std::string("a worker cannot run this pool: ") + e.what());
            throw;
        } catch (const covey::error& e) {
            rethrow_with_remark(e, self->runs_at.load() ? "" : "it spent all that time waiting for a free instance");
        }
        if (answer.is != status::lost && !what.inputs.empty()) co_await note_read(what.inputs);
        if (answer.is != status::lost) co_return result(std::move(answer));
        inputs.recompute(answer.lost, co_await covey::get_context());
    }
}

task<result> send_stop_pool(call_ptr creation, weak_calls earlier) {
    co_await wait_for_calls(std::move(earlier));
    const result_ptr created = co_await creation->ended();
    if (created->pool != nullptr) co_await pool_driver::stop(created->pool->driver);
    co_return result();
}

std::size_t ready_instances(const actor_pool& of) { return of.driver->statistics().ready; }

task<result> hold_slots(call_ptr ready, covey::call_options needs, std::size_t size, covey::gang_layout layout) {
    try {
        covey::gang_options options{.layout = layout};
        extension::copy_needs(needs, options);
        const covey::gang slots = co_await covey::make_gang(size, options);
        std::string numbers;
        for (std::size_t i = 0; i < size; ++i)
            numbers += std::to_string(slots.peer(i).value) + " " + std::to_string(slots.at(i).reservation) + "\n";
        ready->finish(result(outcome_of(status::returned, std::move(numbers))));
        covey::event never_set;
        co_await never_set.wait();
    } catch (...) {
        ready->finish(current_failure());
    }
    co_return result();
}

task<result> send_spawn_gang(call* self, std::shared_ptr<mailbox> news, submission what, std::size_t size, covey::gang_layout layout,
                             actor_plan plan) {
    co_await prepare_constructor(&what);
    covey::gang_options options{.layout = layout};
    extension::copy_needs(what.options, options);
    news->add_waiting(
        "a gang of " + std::to_string(size) + " ranks of " + (what.needs.empty() ? what.what.how.title + " needs cores=1" : what.needs),
        self->shared_from_this());
    const covey::gang slots = co_await covey::make_gang(size, options);
    news->remove_waiting(self->id);
    const std::vector<std::size_t> order_of_slots = slots_by_rank(slots);
    for (const std::size_t each : order_of_slots) plan.rank_peers.push_back(slots.peer(each));
    plan.gang = plan.identity;
    what.what.how.holder = 1;  // the constructors are its first call
    const std::vector<std::string> rendezvous =
        co_await covey::remote(covey::on(plan.rank_peers.front()), covey::control_fn<offer_rendezvous>());
    std::vector<task<covey::actor<instance>>> starting;
    for (std::size_t rank = 0; rank < size; ++rank) {
        plan.identity = plan.gang + "-" + std::to_string(rank);
        what.what.variables = rendezvous;
        add_rank_variables(what.what.variables, plan.rank_peers, rank);
        starting.push_back(spawn_in_slot(slots.at(order_of_slots[rank]), what.what, plan));
    }
    result made;
    try {
        std::vector<covey::actor<instance>> ranks = co_await covey::when_all(std::move(starting));
        made.data.handles.assign(ranks.begin(), ranks.end());
    } catch (const pickled_exception& e) {
        if (e.refused_by) throw covey::error(errc::build_mismatch, std::string("a worker cannot run this gang: ") + e.what());
        throw;
    }
    co_return made;
}

}  // namespace pycovey
