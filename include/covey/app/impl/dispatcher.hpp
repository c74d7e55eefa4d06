// Checks an invocation against an app's functions, and runs it.
#pragma once

#include <covey/app/detail/handler.hpp>
#include <covey/app/impl/support.hpp>
#include <covey/call/exception.hpp>
#include <covey/core/environment.hpp>
#include <covey/http/message.hpp>
#include <covey/util/text.hpp>
#include <covey/wire/demangle.hpp>

namespace covey::app::detail {

inline json failed_outcome(int status, std::string_view text) { return wire::to_json(outcome{status, util::printable(text, 2048), {}}); }

/// Thread-safe.
class dispatcher {
public:
    dispatcher(handlers all, environment& env) noexcept : m_handlers(std::move(all)), m_env(&env) {}

    void warn(const std::string& text) const { m_env->log(log_level::warning, "app: " + util::printable(text, 2048)); }

    /// Throws status_error unless the invocation fits a function, and fills in its types. The task runs the function on the peer's
    /// workers and returns an `outcome`.
    task<json> prepare(invocation& what) const {
        const auto found = m_handlers.find(what.function);
        if (found == m_handlers.end()) {
            std::string text = "there is no function " + util::printable(what.function, 200) + "; the app has:";
            for (const auto& each : m_handlers) text.append(" ").append(each.first);
            throw http::status_error(no_function, text);
        }
        const handler& target = found->second;
        std::string problem = "the caller has other types; build both with the same definitions";
        try {
            if (!what.types) what.types = target.types;
            if (what.types == target.types) return starts_on(m_env->workers(), run(&*found, target.prepare(what.arguments)));
        } catch (const error& e) {
            problem = e.what();
        }
        throw http::status_error(other_types, what.function + " is " + covey::detail::demangle(target.signature->name()) + ": " + problem);
    }

private:
    task<json> run(const handlers::value_type* target, task<json> work) const {
        try {
            outcome ended{200, {}, target->second.result_type};
            ended.value = co_await std::move(work);
            if (ended.value.dump().size() > max_result_bytes) throw http::status_error(500, "the result exceeds 64 MiB; use a volume");
            co_return wire::to_json(ended);
        } catch (const stopped&) {
            throw;
        } catch (const std::exception& e) {
            co_return describe(target->first, e);
        } catch (...) {
            co_return failed_outcome(500, target->first + " threw something that is not a std::exception");
        }
    }

    /// As for a route, the text of an unexpected exception goes only to the log.
    json describe(const std::string& function, const std::exception& thrown) const {
        if (const auto* const chosen = dynamic_cast<const http::status_error*>(&thrown))
            return failed_outcome(chosen->status(), thrown.what());
        if (dynamic_cast<const std::invalid_argument*>(&thrown) != nullptr) return failed_outcome(400, thrown.what());
        const remote_error* const origin = as_remote_error(thrown);
        if (origin != nullptr && origin->type_name() == "std::invalid_argument") return failed_outcome(400, origin->message());
        warn(function + " failed: " + thrown.what());
        const auto* const own = dynamic_cast<const error*>(&thrown);
        for (const errc code : {errc::peer_lost, errc::link_lost, errc::unreachable, errc::actor_lost, errc::shut_down, errc::overloaded}) {
            if (own != nullptr && own->code() == code) return failed_outcome(503, function + " is unavailable; see `peerd app logs`");
        }
        return failed_outcome(500, function + " failed; see `peerd app logs`");
    }

    handlers m_handlers;
    environment* m_env;
};

}  // namespace covey::app::detail
