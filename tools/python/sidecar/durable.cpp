// Workflows, dictionaries and queues, whose values are pickles.
#include <python/sidecar/operations.hpp>

#include <covey/core/hash.hpp>
#include <covey/durable/detail/journal.hpp>
#include <covey/durable/detail/steps.hpp>
#include <covey/durable/dict.hpp>
#include <covey/durable/queue.hpp>

namespace sidecar {

namespace {

namespace durable = covey::durable;

using byte_dict = durable::dict<std::string, std::string>;
using byte_queue = durable::queue<std::string>;

open_objects<std::shared_ptr<durable::detail::steps>> workflows;
open_objects<byte_dict> dicts;
open_objects<byte_queue> queues;

/// Python's truth of the reply is that of the value.
fields flag(bool value) { return fields(value ? 1 : 0); }
fields one_field(std::string value) {
    fields all;
    all.push_back(std::move(value));
    return all;
}
covey::duration nanoseconds_in(const std::string& text) { return std::chrono::nanoseconds(std::stoll(text)); }
durable::open_options options_at(const std::string& location) { return {.location = location}; }

/// A step's input is the id of its operation, a space, and the digest of its arguments. Only the digest is recorded.
std::string digest_in(std::string_view input) { return std::string(input.substr(input.find(' ') + 1)); }

/// An answer has the result, or a second field with the failure.
covey::task<std::string> result_in(covey::task<fields> asking) {
    fields answer = co_await std::move(asking);
    if (answer.size() > 1) throw std::runtime_error(answer[1]);
    co_return std::move(answer.at(0));
}

covey::task<std::string> run_in_python(const covey::call_options& /*options*/, std::string key, unsigned /*attempt*/,
                                       const std::string& input) {
    return result_in(python_link::get().ask(input.substr(0, input.find(' ')), one_field(std::move(key))));
}

covey::task<fields> use_workflow(operation asked) {
    const fields& given = asked.arguments;
    if (asked.verb == "workflow.open") {
        const durable::detail::journal_address address = durable::detail::locate(options_at(given.at(0)), "steps");
        const durable::detail::journal_place place = co_await durable::detail::resolve(&address);
        auto log = co_await durable::detail::journal::open(durable::detail::io_of(place.store), place.options);
        workflows.add(asked.id, std::make_shared<durable::detail::steps>(std::move(log), given.at(1) == "1"));
        co_return one_field(asked.id);
    }
    const std::shared_ptr<durable::detail::steps> steps = workflows.find(given.at(0));
    if (asked.verb == "workflow.step") {
        durable::detail::step_request request(given.at(1), {}, covey::fnv1a(given.at(2)), &run_in_python);
        request.inputs.push_back(asked.id + " " + given.at(3));
        request.names = given.at(4);
        request.canonical = &digest_in;
        co_return one_field(co_await steps->step(std::move(request)));
    }
    if (asked.verb == "workflow.sleep") {
        co_await steps->sleep(given.at(1), nanoseconds_in(given.at(2)));
    } else if (asked.verb == "workflow.retract") {
        co_await steps->retract_failure(given.at(1));
    } else {
        workflows.remove(given.at(0));
        steps->check_not_suspended();
    }
    co_return fields();
}

covey::task<fields> use_dict(operation asked) {
    const fields& given = asked.arguments;
    if (asked.verb == "dict.open") {
        const durable::open_options options = options_at(given.at(0));
        dicts.add(asked.id, co_await byte_dict::open(given.at(1), options));
        co_return one_field(asked.id);
    }
    const byte_dict entries = dicts.find(given.at(0));
    if (asked.verb == "dict.insert") co_return flag(co_await entries.insert(given.at(1), given.at(2)));
    if (asked.verb == "dict.replace") co_return flag(co_await entries.replace(given.at(1), given.at(2), given.at(3)));
    if (asked.verb == "dict.erase") co_return flag(co_await entries.erase(given.at(1)));
    if (asked.verb == "dict.size") co_return one_field(std::to_string(co_await entries.size()));
    fields found;
    if (asked.verb == "dict.put") {
        co_await entries.put(given.at(1), given.at(2));
    } else if (asked.verb == "dict.get") {
        std::optional<std::string> value = co_await entries.get(given.at(1));
        if (value) found.push_back(std::move(*value));
    } else {
        auto all = co_await entries.items();
        for (auto& each : all) {
            found.push_back(std::move(each.first));
            found.push_back(std::move(each.second));
        }
    }
    co_return found;
}

covey::task<fields> use_queue(operation asked) {
    const fields& given = asked.arguments;
    if (asked.verb == "queue.open") {
        const durable::open_options options = options_at(given.at(0));
        queues.add(asked.id, co_await byte_queue::open(given.at(1), options, std::stoull(given.at(2))));
        co_return one_field(asked.id);
    }
    const byte_queue items = queues.find(given.at(0));
    if (asked.verb == "queue.size") co_return one_field(std::to_string(co_await items.size()));
    if (asked.verb == "queue.ack" || asked.verb == "queue.postpone") {
        const durable::message<std::string> received{{}, std::stoull(given.at(1)), std::stoull(given.at(2))};
        if (asked.verb == "queue.ack") co_return flag(co_await items.ack(received));
        co_return flag(co_await items.postpone(received, nanoseconds_in(given.at(3))));
    }
    std::optional<durable::message<std::string>> taken;
    if (asked.verb == "queue.push") {
        co_await items.push(given.at(1));
    } else if (asked.verb == "queue.pop") {
        taken = co_await items.pop(nanoseconds_in(given.at(1)));
    } else {
        taken = co_await items.try_pop(nanoseconds_in(given.at(1)));
    }
    fields found;
    if (taken) found = {std::move(taken->value), std::to_string(taken->id), std::to_string(taken->delivery)};
    co_return found;
}

}  // namespace

covey::task<fields> use_durable(operation asked) {
    if (asked.verb.starts_with("workflow.")) return use_workflow(std::move(asked));
    return asked.verb.starts_with("dict.") ? use_dict(std::move(asked)) : use_queue(std::move(asked));
}

}  // namespace sidecar
