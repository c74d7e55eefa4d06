// What a peer is made of, and how its parts reach each other.
#pragma once

#include <covey/call/build.hpp>
#include <covey/call/chrome_trace.hpp>
#include <covey/call/companion.hpp>
#include <covey/call/detail/background_count.hpp>
#include <covey/call/detail/certificate_rules.hpp>
#include <covey/call/detail/job_membership.hpp>
#include <covey/call/detail/pending_join.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/detail/resource_ledger.hpp>
#include <covey/call/service.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/setting_text.hpp>
#include <covey/impl/advertised_address.hpp>
#include <covey/impl/companion_variables.hpp>
#include <covey/impl/crash_relay.hpp>
#include <covey/impl/report_ready.hpp>
#include <covey/impl/timed_drain.hpp>
#include <covey/mesh/detail/change_list.hpp>
#include <covey/mesh/detail/key_seal.hpp>
#include <covey/mesh/detail/key_service.hpp>
#include <covey/mesh/detail/reach_service.hpp>
#include <covey/mesh/detail/view_service.hpp>
#include <covey/mesh/driver.hpp>
#include <covey/mesh/seeds.hpp>
#include <covey/net/asio_environment.hpp>
#include <covey/net/key.hpp>
#include <covey/net/link_table.hpp>
#include <covey/object/detail/budget.hpp>
#include <covey/object/detail/rdma_service.hpp>
#include <covey/peer.hpp>
#include <covey/place/placement.hpp>
#include <covey/sched/pool.hpp>
#include <covey/task/timeout.hpp>
#include <covey/wire/nesting.hpp>

#include <sys/utsname.h>
#include <unistd.h>

#include <algorithm>
#include <condition_variable>
#include <mutex>
#include <thread>

namespace covey {

namespace detail {

inline std::string default_peer_name() {
    utsname names{};
    uname(&names);
    return detail::concat({std::string(names.nodename).substr(0, 48), ":", getpid()});
}

}  // namespace detail

struct peer::state final : net::link_events {
    /// Threads and sockets of a peer that brings its own. The environment is destroyed after the pool, whose last handlers
    /// still use it.
    struct own_runtime {
        std::unique_ptr<asio_environment> env;
        std::unique_ptr<pool> workers;
    };

    state(peer& self, std::unique_ptr<own_runtime> runtime, environment& e, peer_config&& c)
        : owned(std::move(runtime)), env(e), config(std::move(c)), build(config.build_tag) {
        function_table::instance().freeze();
        do {
            id = peer_id{env.random()};
        } while (!id);
        if (config.name.empty()) config.name = detail::default_peer_name();
        root.scheduler = &env.workers();
        root.peer = &self;
        root.stop = stop.get_token();
        root.job = id.value;
        open();
    }

    void open() {
        // What can be wrong with the configuration is looked at before anything runs.
        if (config.gpu_processes) {
            throw error(errc::bad_argument,
                        "gpu_processes (COVEY_GPU_PROCESSES) requires covey::run, which starts one process per GPU; turn it off for an "
                        "embedded peer");
        }
        budget.emplace(config.memory_mib, config.object_memory_max, config.spill_max);
        if (config.depth_max) wire::detail::set_depth_max(*config.depth_max);
        detail::apply_process_limits(config);
        for (std::string& seed : config.join) seed = detail::with_default_port(seed);
        const endpoint wanted = env.resolve(detail::with_default_port(config.bind)).front();
        const mesh::seed_list written_well(config.join);
        std::vector<net::cluster_key> ring;
        if (!config.key_file.empty()) ring = net::cluster_key::load_all(config.key_file);
        const std::shared_ptr<const net::certificate> certificate = load_certificate(!ring.empty());
        std::optional<net::cluster_key> link_key;
        if (!ring.empty() && !certificate) link_key = ring.front();
        keys.emplace(env, ring, [this, of_links = !certificate](std::span<const net::cluster_key> changed) {
            seal->set_keys(changed);
            if (of_links) links->set_keys(changed);
        });
        advertised = detail::advertised_address(env, config.advertise, wanted, !ring.empty() || certificate);
        const cluster_id cluster = cluster_id::from_name(config.cluster);
        const unsigned thread_count = env.concurrency();

        net::hello hello;
        hello.cluster = cluster;
        hello.id = id;
        hello.epoch = 1;
        hello.address = advertised;
        hello.name = config.name;
        hello.build_id = build_id();
        hello.table_digest = function_table::instance().digest();
        hello.observer = config.role == member_role::observer;
        hello.cluster_protocol = config.cluster_protocol;
        hello.call_credit = config.call_credit;
        hello.body_bytes_max = config.links.body_bytes_max;

        mesh::member_info info;
        info.id = id;
        info.name = config.name;
        info.role = config.role;
        info.build_hash = detail::build_claim::current();
        info.table_digest = hello.table_digest;
        const bool is_isolated = config.isolate && config.role == member_role::main;
        info.threads = static_cast<std::uint16_t>(config.for_gpus_only || is_isolated ? 0 : std::min(thread_count, 65535u));
        info.labels = config.labels;
        info.resources = config.resources;
        if (!is_isolated) info.gpus = config.gpus;
        info.memory_mib = config.memory_mib;
        check_description(info);
        const mesh::config numbers = config.membership_numbers(advertised);

        detail::rdma_setup rdma;
        if (config.role != member_role::observer && dynamic_cast<asio_environment*>(&env) != nullptr)  // a simulated peer has no card
            rdma = detail::open_rdma(env, config.rdma_device, config.allow_unencrypted_rdma, !ring.empty() || certificate);

        // One port for both: with port 0, TCP picks one that UDP may not get.
        for (int tries = 8;; --tries) {
            links.emplace(env, config.effective_links(), hello, link_key, *this, config.link_limits);
            if (certificate) {
                links->set_certificate(certificate);
            } else if (ring.size() > 1) {
                links->set_keys(ring);
            }
            bound = links->listen(wanted);
            info.address = hello.address == wanted ? bound : hello.address;
            if (info.address.port == 0) info.address.port = bound.port;
            std::unique_ptr<mesh::datagram_seal> sealing;
            if (!ring.empty()) {
                // The id is new in each life, so the counter may start anywhere that leaves it room.
                auto with_keys = std::make_unique<detail::key_seal>(ring, cluster, id, info.epoch, env.random() >> 2);
                seal = with_keys.get();
                sealing = std::move(with_keys);
            } else if (certificate) {
                sealing = std::make_unique<detail::no_key_seal>();
            }
            mesh::driver_callbacks callbacks;
            callbacks.on_event = [this](const membership_event& event) { on_membership(event); };
            callbacks.send_stream = [this](const endpoint& to, byte_buffer message) { send_mesh_message(to, std::move(message)); };
            callbacks.current_load = [this] { return current_load(); };
            callbacks.on_joined = [this] { changes->changed(); };
            callbacks.on_callback_request = [this](bytes_view request) {
                if (ready.load(std::memory_order_acquire)) reach->on_request(request);
            };
            callbacks.on_suspected = [this] { reach->on_suspected(); };
            membership.emplace(env, numbers, info, cluster, std::move(callbacks), std::move(sealing));
            try {
                membership->open(bound);
                break;
            } catch (const error& e) {
                if (e.code() != errc::address_in_use || wanted.port != 0 || tries <= 1) throw;
                membership.reset();
                links.reset();
            }
        }
        advertised = info.address;
        reach.emplace(env, *links, *membership, cluster, id, numbers);
        views.emplace([this] { return membership->members(std::chrono::seconds(1)); });
        calls.emplace(env, *links, root, id, config.call_credit, [this] { return membership->members(); });
        if (config.spans_max == 0 && !config.trace_file.empty()) config.spans_max = peer_config::spans_ordinary;
        if (config.spans_max != 0) calls->keep_spans(config.name, config.spans_max);
        job = calls->services().get<detail::job_membership>();
        background = calls->services().get<detail::background_count>();
        job->note(id, member_state::alive, config.role == member_role::main);
        calls->records().crashes.is_isolated = is_isolated;
        calls->records().crashes.on_crash = [this](peer_id crashed) {
            job->note(crashed, member_state::left, false);  // a main peer that has crashed leaves no other side
            membership->report_exit(crashed);
        };
        calls->services().get<detail::pending_join>()->awaits_answer = [this] {
            const auto leads_to_seed = [](const auto& link) { return link->initiated_by_us() && link->is_for_membership(); };
            return !membership->has_joined() && std::ranges::any_of(links->links(), leads_to_seed);
        };
        calls->services().get<detail::pending_join>()->compare_members = [this](const endpoint& other) { membership->compare_with(other); };
        work = &calls->part<place::placement>();
        if (certificate) admitted = calls->services().get<detail::certificate_rules>();
        detail::rdma_service::of(*calls).setup = std::move(rdma);
        calls->records().resources.set_total(detail::quantities::of(info));
    }

    /// Once the peer has this state: what others call here from now on finds it there.
    void begin() {
        try {
            if (owned) calls->services().get<companion_settings>()->variables = detail::companion_variables(config, bound, advertised);
            if (config.reports_to_launcher) link_to_launcher();
            if (config.on_start != nullptr) {
                if (config.reports_to_launcher) detail::report_ready(advertised);  // so that the job's peers run their hooks in parallel
                config.on_start(*root.peer);
            }
            ready.store(true, std::memory_order_release);
            membership->start();
        } catch (...) {
            tell_launcher(detail::launcher_message::type::failed_to_start);
            close();
            finish();
            throw;
        }
        if (!config.join.empty()) membership->join(config.join);
        work->begin();
        if (config.reports_to_launcher) detail::report_ready(advertised);
        const std::string alias = advertised != bound ? " and advertises " + to_string(advertised) : std::string();
        env.log(log_level::info, detail::concat({"peer ", to_string(id), " (", config.name, ") listens on ", to_string(bound), alias}));
    }

    /// covey::run has taken the socket already.
    void link_to_launcher() {
        if (std::getenv(detail::launcher_socket::variable) == nullptr) return;
        detail::launcher_socket socket = detail::launcher_socket::inherit();
        if (socket) launcher.emplace(*calls, std::move(socket), config.role == member_role::main);
    }
    void tell_launcher(detail::launcher_message::type kind) const {
        if (launcher) launcher->send(kind);
    }

    /// Null: there is none. It decides about the id and the role of this peer.
    std::shared_ptr<const net::certificate> load_certificate(bool has_key) {
        const net::certificate_files files = config.certificate_files();
        if (files.empty()) return nullptr;
        std::shared_ptr<const net::certificate> own = net::certificate::load(files);
        id = own->name().id_from(id.value);
        if (own->name().role != net::link_role::peer) {
            if (config.role == member_role::serve) {
                throw error(errc::bad_argument,
                            detail::concat({"the certificate in ", files.certificate, " belongs to ", to_string(own->name()),
                                            ", which may call but not serve; make one for covey:peer/..."}));
            }
            config.role = member_role::observer;
        }
        if (!has_key && config.role != member_role::observer) {
            throw error(errc::auth_failed,
                        "a member needs the cluster key as well as its certificate, to encrypt gossip; make one with `peerd keygen "
                        "cluster.key` and give it to every member (--covey-key-file, COVEY_KEY_FILE or peer_config::key_file)");
        }
        return own;
    }

    /// What `mesh::fault` would find later, with the numbers.
    static void check_description(mesh::description what) {
        what.address = endpoint::v4(127, 0, 0, 1, 1);
        const std::size_t bytes = mesh::encoded_bytes_at_most(what), most = mesh::description::encoded_bytes_max;
        if (bytes > most) {
            throw error(errc::bad_argument, detail::concat({"the name, labels and resources of this peer take up to ", bytes, " of the ",
                                                            most, " bytes allowed; shorten them by ", bytes - most}));
        }
        if (const char* why = mesh::fault(what))
            throw error(errc::bad_argument, detail::concat({"invalid peer name, label or resource: ", why}));
    }

    // ---- links

    void on_link_up(const std::shared_ptr<net::link>& link) override {
        // A link can come up before the constructor is done: whoever dials so early tries again.
        if (!ready.load(std::memory_order_acquire)) {
            link->abort(errc::shut_down, "this peer is starting");
            return;
        }
        if (const std::string why = protocol_refusal(link->remote()); !why.empty()) {
            link->close(errc::bad_address, why);  // the code with which a peer of any protocol gives up joining
            return refused_link(*link, errc::build_mismatch, why);
        }
        if (const std::string why = detail::loopback_refusal(*link, *membership->members()); !why.empty()) {
            link->close(errc::bad_address, why);
            return refused_link(*link, errc::bad_address, why);
        }
        if (admitted && !admitted->on_link_up(link)) return;
        if (!link->is_for_membership()) calls->on_link_up(link);
    }

    /// Returns an empty text if the two sides have the same cluster protocol, or one of them has none.
    std::string protocol_refusal(const net::hello& other) const {
        const unsigned own = config.cluster_protocol, theirs = other.cluster_protocol;
        if (own == 0 || theirs == 0 || own == theirs) return {};
        return detail::concat({config.name, " has cluster protocol ", own, ", and ", other.name, " has ", theirs, "; upgrade ",
                               own < theirs ? config.name : other.name,
                               ". To upgrade a cluster, stop all its daemons, install the same peerd on every host, and start them again"});
    }

    /// The two sides cannot work together. That ends this peer's attempt to join, or is logged once for each other peer.
    void refused_link(const net::link& link, errc code, const std::string& why) {
        if (!membership->has_joined()) return refused(error(code, why));
        if (last_refused.exchange(link.peer().value) != link.peer().value) env.log(log_level::warning, why);
    }

    bool on_dial_unanswered(const net::unanswered_dial& dial) override {
        return ready.load(std::memory_order_acquire) && reach->on_dial_unanswered(dial);
    }
    void on_frame(net::link& link, const wire::frame_header& h, bytes_view body) override {
        if (!ready.load(std::memory_order_acquire)) return;
        if (h.kind == wire::frame_kind::mesh && link.remote_role() != net::link_role::peer) {
            answer_caller(link, body);
        } else if (h.kind == wire::frame_kind::mesh && detail::reach_service::is_message(body)) {
            reach->on_message(link, body);
        } else if (h.kind == wire::frame_kind::mesh && mesh::is_key_message(body)) {
            keys->on_message(link, body);
        } else if (h.kind == wire::frame_kind::mesh && mesh::is_view_message(body)) {
            views->on_message(link, body);
        } else if (h.kind == wire::frame_kind::mesh) {
            membership->on_stream_message(link.address(), body);
        } else {
            calls->on_frame(link, h, body);
        }
    }
    /// Who may only call looks at the mesh, and has no say in it.
    void answer_caller(net::link& link, bytes_view body) {
        if (mesh::is_view_message(body) && mesh::is_view_request(body)) return views->on_message(link, body);
        byte_buffer answer;
        if (!mesh::is_key_message(body) && !mesh::is_view_message(body)) answer = membership->answer_onlooker(body);
        if (answer.empty() && (closing.load(std::memory_order_acquire) || membership->has_left())) return;
        if (answer.empty()) throw error(errc::auth_failed, "a membership message from a peer whose certificate says it may only call");
        try {
            link.send({.kind = wire::frame_kind::mesh}, answer.view());
        } catch (const error&) {
            // It is going down or full; who asked asks again.
        }
    }
    net::part_room on_part(net::link& link, const wire::frame_header& h) override {
        return ready.load(std::memory_order_acquire) ? calls->on_part(link, h) : net::part_room{};
    }
    void on_part_end(net::link& link, const wire::frame_header& h) override { calls->on_part_end(link, h); }
    void on_link_down(const std::shared_ptr<net::link>& link, std::error_code why, const std::string& text) override {
        if (!ready.load(std::memory_order_acquire)) return;
        calls->on_link_down(link, static_cast<errc>(why.value()), text);
        if (admitted) admitted->on_link_down(*link);
        keys->on_link_down(*link, text);
        views->on_link_down(*link, text);
        reach->on_link_down(*link);
        if (why == errc::bad_address) refused_link(*link, errc::bad_address, text);
        if (why == errc::auth_failed && admitted && link->initiated_by_us()) refused(error(errc::auth_failed, text));
        // A connection that broke without a goodbye: if its port refuses us now, the process is gone.
        if (why == errc::link_lost && !link->is_relayed()) knock(link->peer(), link->address());
    }
    void knock(peer_id who, const endpoint& where) {
        if (closing.load(std::memory_order_acquire)) return;
        const auto answered = [this, who, weak = std::weak_ptr<int>(alive)](std::unique_ptr<stream_socket>, std::error_code why) {
            const std::shared_ptr<int> still = weak.lock();
            if (still != nullptr && why == std::errc::connection_refused) membership->report_connection_refused(who);
        };
        try {
            env.connect(where, std::chrono::milliseconds(500), answered);
        } catch (const error& e) {
            // Out of descriptors, say: then the probes find out.
            env.log(log_level::debug, e.what());
        }
    }

    /// The same where a member should listen and could not be reached.
    void knock_at(const endpoint& where) {
        const std::shared_ptr<const mesh::view> view = membership->members();
        for (const member& m : view->members) {
            if (m.address() == where) return knock(m.id(), where);
        }
    }

    // ---- membership

    /// Returns true if this peer expects the other serving peers to run its program.
    bool shares_work() const {
        const auto marks_companion = [](const auto& label) { return label.first == companion_label; };
        return config.role != member_role::observer && std::none_of(config.labels.begin(), config.labels.end(), marks_companion);
    }

    void on_membership(const membership_event& event) {
        using what = membership_event::what;
        const member& m = event.subject;
        if (event.kind == what::dead) {
            const std::string text = detail::concat({m.name(), " was declared dead"});
            if (m.role() == member_role::main && config.role != member_role::main) calls->records().lost.note_declared_dead(id);
            calls->on_peer_lost(m.id(), text);
            links->drop(m.id(), errc::peer_lost, text);
        } else if (event.kind == what::left) {
            // It closes its links itself, behind what it sent last, which may not have come yet.
            calls->on_peer_left(m.id(), detail::concat({m.name(), " has left"}));
        }
        if (event.kind == what::rejoined && m.id() == id) {
            links->set_epoch(m.epoch());
            if (m.role() != member_role::main) calls->records().lost.note_declared_dead(id);
            if (seal != nullptr) seal->set_epoch(m.epoch());
            // The others dropped theirs when they heard of our death. After a cut nothing has told us so: a call would go out on one
            // that is dead, and be lost.
            for (const std::shared_ptr<net::link>& l : links->links())
                l->abort(errc::link_lost, "this peer was declared dead and is rejoining");
            const std::shared_ptr<const mesh::view> view = membership->members();
            for (const member& other : view->members) links->heard_of(other.address());
            reach->on_suspected();
        } else if (event.kind == what::joined || event.kind == what::rejoined || event.kind == what::alive_again) {
            links->heard_of(m.address());
        }
        if (m.id() != id) job->note(m.id(), m.state(), m.role() == member_role::main && call_service::runs_this_build(m));
        if (m.role() == member_role::main && m.is_live() && m.table_digest() == function_table::instance().digest()) {
            const bool is_here = membership->members()->find(m.id()) != nullptr;  // else it has left again already
            const std::lock_guard lock(mutex);
            // A stale worker ends with the job that left it out, but the main peer of another build never replaces one of this build.
            const bool is_this_build = call_service::runs_this_build(m);
            if (!main_seen || (is_this_build ? is_here || !is_main_of_this_build : is_here && !is_main_of_this_build)) {
                main_seen = m.id();
                is_main_of_this_build = is_this_build;
            }
        }
        if (ready.load(std::memory_order_acquire) && shares_work()) calls->records().left_out.on_member(env, m);
        if (ready.load(std::memory_order_acquire)) work->on_members_changed();
        if (ready.load(std::memory_order_acquire)) reach->on_members_changed();
        env.log(log_level::info, detail::concat({"member ", to_string(m.id()), " (", m.name(), ") ", to_string(event.kind)}));
        changes->changed();
    }

    /// By the calls served for others: those that the workers can run at once, and those beyond, of as many as one peer may send; and by what calls
    /// have taken.
    mesh::load current_load() noexcept {
        if (!ready.load(std::memory_order_acquire)) return {};
        const auto serving = static_cast<double>(calls->serving()) - static_cast<double>(background->now());
        const double threads = std::max(env.concurrency(), 1u);
        mesh::load now;
        now.cores = mesh::load::level(serving / threads);
        now.queue = mesh::load::level((serving - threads) / std::max(config.call_credit, 1u));
        const detail::resource_ledger& resources = calls->records().resources;
        now.memory = mesh::load::level(resources.part_taken(&detail::quantities::memory_mib));
        now.gpus = mesh::load::level(resources.part_taken(&detail::quantities::gpus));
        return now;
    }

    void send_mesh_message(const endpoint& to, byte_buffer message) {
        links->connect(
            to, {}, std::chrono::seconds(3),
            [this, to, message = std::move(message), weak = std::weak_ptr<int>(alive)](std::shared_ptr<net::link> link, std::error_code why,
                                                                                       const std::string& text) {
                const std::shared_ptr<int> still = weak.lock();
                if (still == nullptr) return;
                try {
                    if (link == nullptr) throw error(static_cast<errc>(why.value()), text);
                    link->send({.kind = wire::frame_kind::mesh}, message.view());
                } catch (const error& e) {
                    if (e.code() == errc::auth_failed || e.code() == errc::wrong_cluster) {
                        refused(e);
                    } else if (e.code() != errc::bad_address || link == nullptr) {  // else see refused_link
                        membership->on_stream_failed(to);
                        knock_at(to);
                    }
                }
            },
            net::link_use::membership);
    }

    /// A seed will not have us: said once, for the key does not become right by trying again.
    void refused(const error& e) {
        {
            const std::lock_guard lock(mutex);
            if (refusal || membership->has_joined()) return;
            refusal = e;
        }
        if (config.log_refusal) env.log(log_level::error, e.what());
        changes->changed();
    }

    std::vector<member> select(bool same_program) const {
        std::vector<member> result;
        const std::shared_ptr<const mesh::view> view = membership->members();
        for (const member& m : view->members) {
            if (m.role() == member_role::observer) continue;
            if (!same_program || call_service::runs_this_build(m)) result.push_back(m);
        }
        return result;
    }

    // ---- the end

    /// After close(): waits for running tasks, then closes the services.
    void finish() {
        launcher.reset();
        while (owned && !root.peer->drain(std::chrono::seconds(5))) {
            env.log(log_level::warning, "shutdown is waiting for running functions that ignore their stop request");
        }
        calls->end_parts();
    }

    /// When nothing is served any more.
    void write_trace() noexcept {
        if (config.trace_file.empty()) return;
        try {
            const span_list spans = calls->spans();
            append_chrome_trace(config.trace_file, {&spans, 1});
        } catch (const std::exception& e) {
            env.log(log_level::warning, e.what());
        }
    }

    task<void> hand_over_and_leave(unique_function<void()> done) {
        const std::weak_ptr<int> weak = alive;
        try {
            co_await timeout(calls->hand_over(), 2 * call_service::hand_over_limit);
        } catch (const error&) {
            // What remains is counted next.
        }
        co_await detail::pass_on_unfinished_work();
        if (const std::shared_ptr<int> held = weak.lock()) membership->leave(std::move(done));
    }

    task<void> leave_in_time(unique_function<void()> done, duration limit) {
        const std::weak_ptr<int> weak = alive;
        detail::timed_drain drain(*calls, limit);
        co_await drain.run(work);
        co_await detail::pass_on_unfinished_work();
        if (const std::shared_ptr<int> held = weak.lock()) membership->leave(std::move(done));
    }

    /// `start(done)` begins to leave, and may take `limit` before it tells the members.
    void leave_and_close(function_ref<void(unique_function<void()>)> start, duration limit) {
        if (closing.load(std::memory_order_acquire)) return;
        struct signal {
            std::mutex mutex;
            std::condition_variable condition;
            bool done = false;
        };
        const auto left = std::make_shared<signal>();
        start([left] {
            const std::lock_guard lock(left->mutex);
            left->done = true;
            left->condition.notify_all();
        });
        std::unique_lock lock(left->mutex);
        left->condition.wait_for(lock, std::chrono::seconds(5) + detail::timed_drain::bounded(limit), [&] { return left->done; });
        lock.unlock();
        calls->close("this peer has left");
        links->close_all("the peer has left");
        static_cast<void>(links->wait_none(config.links.goodbye_timeout));
        close();
    }

    void close() {
        if (closing.exchange(true, std::memory_order_acq_rel)) return;
        stop.request_stop();
        job->closing.request_stop();
        calls->close("this peer is shutting down");
        membership->close();
        changes->close();
        links->close();
        reach->close();
        // Callbacks that hold `alive` at this moment finish; later ones see that it is gone.
        std::weak_ptr<int> watch = alive;
        alive.reset();
        while (!watch.expired()) std::this_thread::yield();
    }

    // Order matters: the runtime goes last.
    std::unique_ptr<own_runtime> owned;
    environment& env;
    peer_config config;
    const detail::build_claim build;
    std::optional<detail::object_budget> budget;
    peer_id id;
    endpoint bound;
    endpoint advertised;
    std::atomic<std::uint64_t> last_refused{0};  // the id of a peer; see refused_link
    stop_source stop;
    task_context root;
    std::atomic<bool> ready{false};
    std::atomic<bool> closing{false};
    std::shared_ptr<int> alive = std::make_shared<int>();
    const std::shared_ptr<detail::change_list> changes = std::make_shared<detail::change_list>();  // waiters may outlive the peer
    mutable std::mutex mutex;                                                                      // guards the next three
    std::optional<error> refusal;
    std::optional<peer_id> main_seen;
    bool is_main_of_this_build = false;
    std::optional<call_service> calls;
    std::shared_ptr<detail::job_membership> job;
    std::shared_ptr<detail::background_count> background;
    place::placement* work = nullptr;                     // a part of them
    std::shared_ptr<detail::certificate_rules> admitted;  // null without a certificate
    std::optional<detail::key_service> keys;
    std::optional<detail::view_service> views;
    std::optional<detail::reach_service> reach;
    detail::key_seal* seal = nullptr;  // owned by the driver; null: no key
    std::optional<mesh::driver> membership;
    std::optional<net::link_table> links;
    std::optional<detail::embedded_launcher_link> launcher;
};

}  // namespace covey
