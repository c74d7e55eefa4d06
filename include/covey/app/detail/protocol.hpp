// What callers and apps exchange, without the users' types.
#pragma once

#include <covey/app/options.hpp>
#include <covey/storage/field_names.hpp>
#include <covey/task/task.hpp>
#include <covey/util/hex.hpp>
#include <covey/wire/json.hpp>
#include <covey/wire/schema.hpp>

namespace covey::app::detail {

using json = nlohmann::json;

/// The body of a request. Clients in other languages leave out `types`.
struct invocation {
    std::string function;
    std::optional<std::string> types;
    json arguments;
};

/// How a call has ended. It is sent with status 200, so that no failure of a function looks like one of the network.
struct outcome {
    int status = 200;
    json value;  // the result, or the error's text
    std::string result_type;
};

template <class R, class... Args>
std::string types_of() {
    using value = std::conditional_t<std::is_void_v<R>, std::monostate, std::decay_t<R>>;
    const std::uint64_t schema = wire::signature_schema<value, Args...>();
    const std::string_view names = storage::declared_names<value, std::decay_t<Args>...>();
    return util::to_hex(names.empty() ? schema : hash_combine(schema, fnv1a(names)));
}

/// Throws errc::bad_argument unless the name of an app or function can be a segment of a path.
void check_name(std::string_view name);

/// Returns APP.FUNCTION if COVEY_APPS_FILE has addresses only for that, because each function or class in Python is an app. Otherwise APP.
std::string serving_app(const std::string& app, const std::string& function, const client_options& options);

task<json> call(std::string app, client_options options, std::string body);
/// Returns the call's id. An empty key stands for a random one.
task<std::string> spawn(std::string app, client_options options, std::string key, std::string body);
task<json> fetch(std::string id, client_options options, std::string result_type);
task<bool> is_done(std::string id, client_options options);
task<void> cancel(std::string id, client_options options);

/// Throws errc::bad_argument for text that is not UTF-8.
std::string encode(const invocation& what);

template <class R>
task<R> decode(task<json> pending) {
    [[maybe_unused]] const json value = co_await std::move(pending);
    if constexpr (!std::is_void_v<R>) {
        try {
            co_return wire::from_json<R>(value);
        } catch (const error& e) {
            throw error(errc::build_mismatch, std::string("the app's result has other fields than the caller's: ") + e.what());
        }
    }
}

}  // namespace covey::app::detail
