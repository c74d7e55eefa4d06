#include <covey/call/exception.hpp>
#include <covey/mesh/view.hpp>
#include <covey/python/detail/candidates.hpp>
#include <covey/python/exception.hpp>
#include <covey/python/impl/exchange.hpp>

#include <algorithm>
#include <cstring>
#include <map>
#include <mutex>

template struct covey::expose_exception<covey::python::exception>;

namespace covey::python::detail {

/// The first version that has answered for each name.
struct known_versions {
    std::mutex mutex;
    std::map<std::string, std::string> by_name;
};

namespace {

void compare_version(call_service& calls, const std::string& name, const std::string& version) {
    constexpr std::size_t max_names = 4096;
    known_versions& known = *calls.services().get<known_versions>();
    const std::lock_guard lock(known.mutex);
    if (known.by_name.size() == max_names) known.by_name.clear();
    const std::string& first = known.by_name.try_emplace(name, version).first->second;
    if (first != version) warn_once(calls, name + " has run as " + first + " and as " + version + "; give all hosts the same");
}

/// Makes this peer the owner of all arrays.
task<void> copy_arrays(message* all) {
    for (tensor& each : all->arrays) {
        if (each.view == nullptr) continue;
        const std::span<const std::uint8_t> bytes = **each.view;
        buffer<std::uint8_t> copy = allocate<std::uint8_t>(bytes.size());
        if (!bytes.empty()) std::memcpy(copy.data(), bytes.data(), bytes.size());
        each.shared = co_await put(std::move(copy));
    }
}

}  // namespace

task<void> fetch_arrays(message* all) {
    for (tensor& each : all->arrays) {
        if (each.shared && each.view == nullptr) each.view = std::make_shared<const byte_view>(co_await each.shared.get());
    }
}

void rethrow_with_name(const error& e, const std::string& name) {
    if (e.code() != errc::timed_out && e.code() != errc::no_such_resources) throw;
    std::string text = covey::detail::without_code(e.code(), e.what());
    const std::size_t at = std::min(text.find("pass_to_companion"), text.find("proxy"));
    if (at == std::string::npos) throw;
    const std::size_t first = text.rfind(' ', at) + 1;  // 0 without a space
    throw error(static_cast<errc>(e.code().value()), text.replace(first, text.find(' ', at) - first, name), e.peer());
}

task<void> attempts::prepare(request* what) {
    const std::shared_ptr<const mesh::view> view = service_host::of(co_await get_context()).calls().members();
    const auto is_orphan = [&view](const tensor& each) {
        const member* const owner = view->find(each.shared.owner());
        return each.shared && (owner == nullptr || owner->state() != member_state::alive);
    };
    if (m_has_copied_arrays || std::ranges::none_of(what->arguments.arrays, is_orphan)) co_return;
    m_has_copied_arrays = true;
    co_await copy_arrays(&what->arguments);
}

task<bool> attempts::settle(request* what, reply* answer) {
    if (answer->is == status::input_lost) {
        if (std::exchange(m_has_copied_arrays, true)) throw error(errc::object_lost, what->name + ": " + answer->text);
        co_await copy_arrays(&what->arguments);
        co_return false;
    }
    if (answer->is == status::process_lost) {
        if (m_retries-- <= 0) throw error(errc::peer_lost, what->name + ": " + answer->text, answer->by);
        co_return false;
    }
    const task_context& here = co_await get_context();
    if (!answer->version.empty()) compare_version(service_host::of(here).calls(), what->name, answer->version);
    try {
        co_await fetch_arrays(&answer->result);
        co_return true;
    } catch (const error& e) {
        if ((e.code() != errc::object_lost && !is_out_of_reach(e)) || m_retries-- <= 0) throw;
    }
    co_return false;
}

void check(const reply& answer) {
    if (answer.is == status::returned) return;
    if (answer.is == status::refused) throw error(errc::unknown_function, answer.text, answer.by);
    const std::string summary = answer.type + ": " + answer.text;
    throw exception(answer.traceback.empty() ? summary : summary + "\n" + answer.traceback, answer.type, answer.text);
}

}  // namespace covey::python::detail
