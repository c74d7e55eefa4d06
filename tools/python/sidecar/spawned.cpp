// covey::app keeps and schedules a replica's spawned calls, and Python runs each.
#include <python/sidecar/operations.hpp>

#include <covey/app/detail/spawned_calls.hpp>
#include <covey/http/message.hpp>

namespace sidecar {

namespace {

namespace app = covey::app::detail;

open_objects<std::shared_ptr<const app::spawned_calls>> replicas;

/// Python answers with a status, and with the result as JSON or the text of the failure.
covey::task<app::json> call_python(std::string id, fields call) {
    const fields answer = co_await python_link::get().ask(std::move(id), std::move(call));
    if (answer.at(0) != "200") throw covey::http::status_error(std::stoi(answer.at(0)), answer.at(1));
    co_return app::json::parse(answer.at(1));
}

/// Its arguments are the limit of running calls, and the names of the functions as JSON, each with the type of its results.
std::shared_ptr<const app::spawned_calls> open_replica(const operation& asked, covey::environment& env) {
    app::handlers all;
    for (const auto& [name, result_type] : app::json::parse(asked.arguments.at(1)).get<std::map<std::string, std::string>>()) {
        const auto prepare = [id = asked.id, called = name](const app::json& arguments) {
            return call_python(id, {called, arguments.dump()});
        };
        all[name] = {{}, result_type, &typeid(app::json), prepare};
    }
    const covey::app::spawn_options options{.max_running = static_cast<std::uint32_t>(std::stoul(asked.arguments.at(0)))};
    return std::make_shared<const app::spawned_calls>(std::move(all), env, options);
}

}  // namespace

covey::task<fields> use_spawned_calls(operation asked, covey::environment* env) {
    const fields& given = asked.arguments;
    if (asked.verb == "calls.run") {
        const std::shared_ptr<const app::spawned_calls> opened = open_replica(asked, *env);
        replicas.add(asked.id, opened);
        python_link::get().send(asked.id, "started", {});
        co_await opened->run();
        co_return fields();
    }
    const std::shared_ptr<const app::spawned_calls> calls = replicas.find(given.at(0));
    app::json answer;
    if (asked.verb == "calls.spawn") {
        app::invocation what{given.at(2), std::nullopt, app::json::parse(given.at(3), nullptr, false)};
        if (what.arguments.is_discarded())
            throw covey::http::status_error(400, "the arguments have a text or number that JSON cannot hold");
        answer = co_await calls->spawn(given.at(1), std::move(what));
    } else if (asked.verb == "calls.wait") {
        answer = co_await calls->wait(given.at(1));
    } else if (asked.verb == "calls.done") {
        answer = co_await calls->is_done(given.at(1));
    } else if (asked.verb == "calls.cancel") {
        answer = co_await calls->cancel(given.at(1));
    } else {
        co_await calls->drain();
    }
    co_return fields(1, answer.dump(-1, ' ', false, app::json::error_handler_t::replace));
}

}  // namespace sidecar
