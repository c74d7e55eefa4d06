#include <python/native/foreign.hpp>
#include <python/native/serving.hpp>

#include <covey/wire/codec.hpp>

namespace pycovey {

namespace {

/// Adds the views of its objects to `fetched`.
payload flatten(flat_message flat, foreign::message from, fetched_objects& fetched) {
    payload made;
    flat.root = std::move(from.root);
    for (foreign::tensor& each : from.arrays) {
        const bool is_shared = static_cast<bool>(each.shared);
        flat.arrays.push_back({std::move(each.type), std::move(each.shape), std::move(each.copied), each.offset, is_shared});
        if (is_shared) made.handles.emplace_back(each.shared);
        if (is_shared) fetched.emplace(each.shared, each.view);
    }
    made.bytes = encode(flat);
    return made;
}

foreign::message take_message(flat_message& flat, const std::vector<handle>& handles) {
    foreign::message made{std::move(flat.root), {}};
    std::size_t used = 0;
    for (flat_message::array& each : flat.arrays) {
        foreign::tensor& added = made.arrays.emplace_back();
        added.type = std::move(each.type);
        added.shape = std::move(each.shape);
        added.copied = std::move(each.copied);
        added.offset = each.offset;
        if (each.is_shared) added.shared = std::get<covey::byte_object>(handles.at(used++));
    }
    return made;
}

/// A peer service. The objects that a C++ program makes in this process share an interpreter, and run one method at a time.
struct foreign_objects {
    covey::async_mutex turn;  // guards the rest
    interpreter_ptr latest;
    std::map<std::uint64_t, interpreter_ptr> homes;
    job_ptr last;
};

covey::task<outcome> run_on_object(order what, foreign::action kind, std::uint64_t object, fetched_objects fetched) {
    const covey::task_context& here = co_await covey::get_context();
    covey::service_host& host = covey::service_host::of(here);
    foreign_objects& all = *host.get<foreign_objects>();
    const covey::async_mutex::guard turn = co_await all.turn.lock();
    if (all.last != nullptr) co_await all.last->ended.wait();  // a method runs to its end when its caller gives up
    if (kind == foreign::action::create) {
        const interpreter_kind plain;
        if (all.latest == nullptr || !all.latest->is_alive()) all.latest = co_await host.get<interpreter_pool>()->start(plain, false);
        all.homes[object] = all.latest;
    }
    const auto found = all.homes.find(object);
    if (found == all.homes.end()) co_return outcome_of(status::crashed, "it has no such object");
    const interpreter_ptr process = found->second;
    if (kind == foreign::action::drop) all.homes.erase(found);
    all.last = std::make_shared<job>(std::move(what), 0, here, std::move(fetched));
    process->send(all.last);
    const at_exit cancel([&] { process->cancel(all.last); });
    co_return co_await all.last->follow(nullptr);
}

covey::task<foreign::reply> answer_cpp(foreign::request request, std::uint64_t gpus) {
    flat_message flat;
    flat.kind = static_cast<std::uint8_t>(request.what);
    flat.instance = request.instance;
    flat.texts.push_back(request.name);
    fetched_objects fetched;
    order what;
    what.what = action::foreign;
    what.how.title = request.name;
    what.data = std::make_shared<const payload>(flatten(std::move(flat), std::move(request.arguments), fetched));
    outcome answer;
    if (request.what == foreign::action::call_function) {
        task_run attempts{.what = std::move(what), .gpus = gpus, .fetched = std::move(fetched)};
        answer = co_await attempts.run_once();
    } else {
        answer = co_await run_on_object(std::move(what), request.what, request.instance, std::move(fetched));
    }
    foreign::reply made;
    if (answer.is != status::returned) {
        made.is = foreign::status::process_lost;
        made.text = answer.is == status::failed ? extension::without_code(answer.code, answer.data.bytes.c_str())
                                                : "its Python process has ended: " + answer.data.bytes;
        co_return made;
    }
    flat_message returned = decode(answer.data.bytes);
    made.is = static_cast<foreign::status>(returned.kind);
    made.result = take_message(returned, answer.data.handles);
    made.type = std::move(returned.texts.at(0));
    made.text = std::move(returned.texts.at(1));
    made.traceback = std::move(returned.texts.at(2));
    made.version = std::move(returned.texts.at(3));
    co_return made;
}

}  // namespace

std::string encode(const flat_message& from) {
    covey::byte_buffer out;
    covey::wire::encode(out, from);
    return {reinterpret_cast<const char*>(out.data()), out.size()};
}

flat_message decode(std::string_view bytes) {
    flat_message made;
    covey::wire::decode_into(std::as_bytes(std::span(bytes)), made);
    return made;
}

covey::task<result> send_to_cpp(covey::call_options options, foreign::program which, order what) {
    if (!what.start.start()) co_return result(outcome_of(status::cancelled));
    flat_message flat = decode(what.data->bytes);
    foreign::request request;
    request.what = foreign::action::call_export;
    request.name = flat.texts.at(0);
    request.keywords.assign(flat.texts.begin() + 1, flat.texts.end());
    request.arguments = take_message(flat, what.data->handles);
    for (foreign::tensor& each : request.arguments.arrays) {
        if (each.shared) each.view = std::make_shared<const foreign::byte_view>(co_await each.shared.get());
    }
    covey::task<foreign::reply> calling = which.empty() ? foreign::call_in_member(options, std::move(request))
                                                        : foreign::call_in_companion(options, std::move(which), std::move(request));
    foreign::reply reply = co_await std::move(calling);
    flat_message returned;
    returned.kind = static_cast<std::uint8_t>(reply.is);
    returned.texts = {std::move(reply.type), std::move(reply.text)};
    result made;
    made.data = flatten(std::move(returned), std::move(reply.result), made.fetched);
    co_return made;
}

covey::task<foreign::reply> run_for_cpp(covey::context& about, foreign::request what) { return answer_cpp(std::move(what), about.gpus()); }

}  // namespace pycovey
