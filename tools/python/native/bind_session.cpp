// The operations that Python starts on a peer.
#include <python/native/bindings.hpp>
#include <python/native/collectives.hpp>
#include <python/native/ending.hpp>
#include <python/native/ensembles.hpp>

#include <deque>

#include <sys/socket.h>

namespace pycovey {

using namespace nb::literals;

namespace {

/// `links` is None, or the lists of handles, inputs and needed objects.
submission submission_of(const py_session& from, action what, const py_options& options, const py_code* modules, nb::handle bytes,
                         nb::handle links) {
    submission made;
    made.options = options.for_call;
    made.needs = options.needs;
    made.what.what = what;
    made.what.how = options.how;
    if (modules != nullptr) made.what.modules = modules->keep_for(made);
    made.what.data =
        std::make_shared<const payload>(payload_of(from.self.get(), bytes, links.is_none() ? nb::none() : nb::object(links[0])));
    if (links.is_none()) return made;
    for (const nb::handle each : nb::object(links[1])) {
        const py_input& input = nb::cast<const py_input&>(each);
        require_same(input.home.get(), from.self.get());
        made.inputs.push_back(*input.self.get());
    }
    for (const nb::handle each : nb::object(links[2])) made.needed.push_back(nb::cast<const blob&>(each).self->data);
    return made;
}

actor_link& link_of(const py_session& from, const actor_handle& actor) {
    require_same(actor.self->home, from.self.get());
    return actor.self->link;
}

/// Each part is an offset and a buffer. With a socket, it is an offset and the number of bytes to read from that.
py_call put_parts(const py_session& from, const nb::list& parts, std::size_t size, unsigned replicas, int socket) {
    const session_ptr home = from.self.get();
    std::deque<borrowed_bytes> sources;
    std::vector<std::pair<std::size_t, std::size_t>> ranges;
    for (const nb::handle each : parts) {
        const auto offset = nb::cast<std::size_t>(each[0]);
        const std::size_t length = socket >= 0 ? nb::cast<std::size_t>(each[1]) : sources.emplace_back(nb::object(each[1])).text().size();
        if (offset > size || length > size - offset) throw std::out_of_range("a part is outside the object");
        ranges.emplace_back(offset, length);
    }
    covey::buffer<std::uint8_t> bytes;
    {
        const without_gil unlocked;
        bytes = covey::allocate<std::uint8_t>(size);
        std::size_t end = 0;
        for (std::size_t i = 0; i < ranges.size(); ++i) {
            const auto [offset, length] = ranges[i];
            std::fill(bytes.begin() + std::min(end, offset), bytes.begin() + offset, 0);  // reused pages are not cleared
            if (socket < 0 && length != 0) std::memcpy(bytes.data() + offset, sources[i].text().data(), length);
            for (std::size_t done = 0; socket >= 0 && done < length;) {
                const ssize_t count = ::recv(socket, bytes.data() + offset + done, length - done, MSG_WAITALL);
                if (count == 0 || (count < 0 && errno != EINTR)) throw std::runtime_error("the interpreter has ended during put");
                done += static_cast<std::size_t>(std::max<ssize_t>(count, 0));
            }
            end = offset + length;
        }
    }
    return from.wrap(home->put(std::move(bytes), replicas));
}

py_group make_group(const py_session& /*self*/, std::size_t max_running, bool is_ordered) {
    return py_group{owned<group>(std::make_shared<group>(max_running, is_ordered))};
}

py_call submit_function(const py_session& self, const py_options& options, py_group& owner, const py_code* function, const py_code& modules,
                        const py_code* initializer, nb::handle bytes, nb::handle links) {
    submission what = submission_of(self, action::call, options, &modules, bytes, links);
    if (function != nullptr) what.what.function = function->keep_for(what);
    if (initializer != nullptr) what.what.how.initializer = initializer->keep_for(what);
    what.owner = owner.self.get();
    call_ptr made = self.self->call_function(std::move(what));
    owner.calls.add(made);
    return self.wrap(std::move(made));
}

py_call submit_method(const py_session& self, const py_options& options, const py_group& owner, const actor_handle& actor,
                      bool is_concurrent, const py_code& modules, nb::handle bytes, nb::handle links, bool is_pool) {
    submission what = submission_of(self, action::call_method, options, &modules, bytes, links);
    what.owner = owner.self.get();
    actor_link& link = link_of(self, actor);
    const call_ptr made = self.self->sign(what);
    if (is_pool || is_concurrent) link.concurrent.add(made);
    if (is_pool) return self.wrap(self.self->start(made, send_to_pool(made.get(), link.creation, std::move(what), is_concurrent)));
    return self.wrap(self.self->start(made, send_method(made.get(), position(link, made), std::move(what), is_concurrent)));
}

py_items submit_generator(const py_session& self, const py_options& options, const actor_handle* actor, bool is_concurrent,
                          const py_code& modules, nb::handle bytes, nb::handle links) {
    submission what = submission_of(self, actor != nullptr ? action::open_method : action::open, options, &modules, bytes, links);
    auto requests = std::make_shared<item_requests>();
    requests->opening = self.self->sign(what);
    std::optional<position> place;
    if (actor != nullptr) place.emplace(link_of(self, *actor), requests->opening);
    self.self->start(requests->opening, read_items(request_guard(requests), std::move(place), std::move(what), is_concurrent));
    return {owned<item_requests>(std::move(requests)), self.self};
}

actor_handle submit_actor(const py_session& self, const py_options& options, std::string identity, nb::handle description, nb::handle bytes,
                          nb::handle links) {
    submission what = submission_of(self, action::create, options, nullptr, bytes, links);
    actor_plan plan{std::move(identity), std::string(options.for_actor.name), std::string(borrowed_bytes(description).text()),
                    options.for_actor.restarts, options.may_share};
    const call_ptr made = self.self->sign(what);
    self.self->start(made, send_spawn(made.get(), self.self->news(), std::move(what), options.for_actor, std::move(plan)));
    return actor_handle::of(self.self.get(), made);
}

py_call stop_actor(const py_session& self, const actor_handle& actor) {
    actor_link& link = link_of(self, actor);
    const call_ptr made = std::make_shared<call>();
    return self.wrap(self.self->start(made, send_stop(position(link, made), link.concurrent)));
}

actor_handle submit_pool(const py_session& self, const py_options& options, std::uint32_t min_size, std::uint32_t max_size,
                         std::uint32_t concurrency, std::string identity, nb::handle bytes, nb::handle links) {
    covey::actor_pool_options sizes{
        .min_instances = min_size, .max_instances = max_size, .max_concurrency = concurrency, .max_queued = 1 << 22};
    extension::copy_needs(options.for_actor, sizes);
    submission what = submission_of(self, action::create, options, nullptr, bytes, links);
    actor_plan plan;
    plan.identity = std::move(identity);
    plan.is_pooled = true;
    const call_ptr made = self.self->sign(what);
    self.self->start(made, send_spawn_pool(self.self->news(), std::move(what), sizes, std::move(plan)));
    return actor_handle::of(self.self.get(), made);
}

py_call stop_pool(const py_session& self, const actor_handle& pool) {
    const actor_link& link = link_of(self, pool);
    return self.run(send_stop_pool(link.creation, link.concurrent));
}

void interrupt_calls(const py_session& self, const actor_handle& pool) {
    const std::vector<std::weak_ptr<call>>& all = link_of(self, pool).concurrent.all();
    for (auto each = all.rbegin(); each != all.rend(); ++each) {  // queued ones first, or they would take the free instances
        if (const call_ptr alive = each->lock()) self.self->interrupt(alive);
    }
}

covey::gang_layout layout_of(const std::string& name) {
    using enum covey::gang_layout;
    return name == "pack" ? pack : name == "spread" ? spread : name == "strict_pack" ? strict_pack : strict_spread;
}

/// For an operation that ends with the task or method that starts it.
py_call run_as_child(const py_session& self, covey::task<result> body) {
    py_call made = self.run(std::move(body));
    if (const job_ptr& parent = parent_job()) parent->adopt(made.self.get());
    return made;
}

/// Holds slots until the first call is interrupted. The second then has a line with the peer and number of each.
std::pair<py_call, py_call> reserve_slots(const py_session& self, const py_options& options, std::size_t size, const std::string& layout) {
    const call_ptr ready = std::make_shared<call>();
    self.self->news()->add_waiting(options.needs, ready);
    return {run_as_child(self, hold_slots(ready, options.for_call, size, layout_of(layout))), self.wrap(ready)};
}

/// Its result has the handle of each rank.
py_call submit_gang(const py_session& self, const py_options& options, std::size_t size, const std::string& layout, std::string identity,
                    nb::handle bytes, nb::handle links) {
    actor_plan plan;
    plan.identity = std::move(identity);
    submission what = submission_of(self, action::create, options, nullptr, bytes, links);
    const call_ptr made = self.self->sign(what);
    self.self->start(made, send_spawn_gang(made.get(), self.self->news(), std::move(what), size, layout_of(layout), std::move(plan)));
    return self.wrap(made);
}

/// `numbers` are the kind, the element, the reduction, the root, and whether it belongs to the running call.
py_call submit_collective(const py_session& self, std::string gang, std::uint32_t rank, std::string signature,
                          const std::vector<std::uint32_t>& numbers, std::size_t size, const blob* data) {
    collective what{std::move(gang), rank, std::move(signature)};
    what.is = static_cast<collective::kind>(numbers.at(0));
    what.of = static_cast<collective::element>(numbers.at(1));
    what.how = static_cast<collective::reduction>(numbers.at(2));
    what.root = numbers.at(3);
    what.size = size;
    if (numbers.at(4) != 0 && parent_job() != nullptr) what.gang_call = parent_job()->what.how.holder;
    if (data != nullptr) what.data = data->self->data;
    return run_as_child(self, take_part(std::move(what)));
}

py_call submit_to_cpp(const py_session& self, const py_options& options, const py_group& owner, foreign::program which, nb::handle bytes,
                      nb::handle links) {
    submission what = submission_of(self, action::foreign, options, nullptr, bytes, links);
    what.owner = owner.self.get();
    const call_ptr made = self.self->sign(what);
    return self.wrap(self.self->start(made, send_to_cpp(what.options, std::move(which), std::move(what.what))));
}

/// Returns the status, the error code and the bytes of each.
nb::list take_unseen_failures(const py_session& self, bool is_last) {
    nb::list all;
    for (const result_ptr& each : self.self->news()->take_unseen_failures(is_last)) {
        const std::string& bytes = each->data.bytes;
        all.append(nb::make_tuple(static_cast<int>(each->is), static_cast<int>(each->code), nb::bytes(bytes.data(), bytes.size())));
    }
    return all;
}

std::optional<std::vector<std::uint64_t>> wait_for_news(const py_session& self) {
    const std::shared_ptr<mailbox> news = self.self->news();
    std::vector<std::uint64_t> finished;
    const without_gil unlocked;
    if (!news->wait(finished)) return std::nullopt;
    return finished;
}

py_session start_main() {
    refuse_if_forked();
    has_had_peer = true;
    auto peer = std::make_shared<main_peer>();  // with the GIL, because it reads the environment
    return {owned<session>(peer->operations()), owned<main_peer>(peer)};
}

void close_main(py_session& self) {
    self.self->news()->ignore_later_failures();
    std::shared_ptr<main_peer> peer = self.peer.get();
    self.peer = owned<main_peer>(nullptr);
    const without_gil unlocked;
    peer = nullptr;
}

}  // namespace

void bind_session(nb::module_& m) {
    nb::class_<py_session>(m, "Session")
        .def_static("start_main", &start_main)
        .def("close", &close_main)
        .def("members", [](const py_session& self) { return self.self->members(); })
        .def("introduce_workers", [](const py_session& self) { return self.run(introduce_workers()); })
        .def("await_own_join", [](const py_session& self) { return self.run(await_own_join()); })
        .def("resources", [](const py_session& self) { return self.self->resources(); })
        .def("make_group", &make_group, "max_running"_a, "is_ordered"_a = false)
        .def("call", &submit_function, "options"_a, "group"_a, "function"_a.none(), "modules"_a, "initializer"_a.none(), "data"_a,
             "links"_a.none())
        .def("call_method", &submit_method, "options"_a, "group"_a, "actor"_a, "is_concurrent"_a, "modules"_a, "data"_a, "links"_a.none(),
             "is_pool"_a = false)
        .def("generate", &submit_generator, "options"_a, "actor"_a.none(), "is_concurrent"_a, "modules"_a, "data"_a, "links"_a.none())
        .def("spawn", &submit_actor, "options"_a, "identity"_a, "description"_a, "data"_a, "links"_a.none())
        .def("spawn_pool", &submit_pool, "options"_a, "min_size"_a, "max_size"_a, "concurrency"_a, "identity"_a, "data"_a, "links"_a.none())
        .def("stop_pool", &stop_pool)
        .def("interrupt_calls", &interrupt_calls)
        .def("spawn_gang", &submit_gang, "options"_a, "size"_a, "layout"_a, "identity"_a, "data"_a, "links"_a.none())
        .def("collective", &submit_collective, "gang"_a, "rank"_a, "signature"_a, "numbers"_a, "size"_a, "data"_a.none())
        .def("reserve", &reserve_slots)
        .def("rescue_results", [](const py_session& self) { return self.wrap(self.self->rescue_results()); })
        .def("survey_work", [](const py_session& self, bool cancels_idle) { return self.run(survey_work(cancels_idle)); })
        .def("send_to_script", [](const py_session& self, int kind,
                                  nb::handle bytes) { return self.run(send_to_script(kind, std::string(borrowed_bytes(bytes).text()))); })
        .def("note_sent_files", [](const py_session& self) { self.self->news()->has_sent_files.set(); })
        .def("wind_down", [](const py_session& self) { return self.run(wind_down(self.self->news())); })
        .def("name", [](const py_session& self) { return self.self->name(); })
        .def("call_cpp", &submit_to_cpp)
        .def("kill", [](const py_session& self, const actor_handle& actor,
                        std::string identity) { return self.wrap(self.self->kill_actor(link_of(self, actor), std::move(identity))); })
        .def("kill_everywhere",
             [](const py_session& self, std::string identity) { return self.run(send_kill_everywhere(std::move(identity))); })
        .def("take_unseen_failures", &take_unseen_failures)
        .def("take_long_waits", [](const py_session& self) { return self.self->news()->take_long_waits(); })
        .def("find", [](const py_session& self, std::string name) { return self.run(send_find(std::move(name))); })
        .def("stop", &stop_actor)
        .def("put", &put_parts, "parts"_a, "size"_a, "replicas"_a, "socket"_a = -1)
        .def(
            "publish",
            [](const py_session& self, std::uint64_t key, nb::handle bytes, nb::handle handles) {
                return py_code{owned<const payload>(self.self->publish(key, payload_of(self.self.get(), bytes, handles))), key};
            },
            "key"_a, "data"_a, "handles"_a.none())
        .def("wait_for_news", &wait_for_news)
        .def("take_output", [](const py_session& self) {
            nb::list all;
            for (const auto& [file, text] : self.self->news()->take_output())
                all.append(nb::make_tuple(file, nb::bytes(text.data(), text.size())));
            return all;
        });
}

}  // namespace pycovey
