#include <python/native/results.hpp>

#include <covey/call/service.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <bit>

namespace pycovey {

using covey::errc;
using covey::task;
using extension::flow_value;

namespace {

bool is_gone(const covey::error& e) noexcept { return e.code() == errc::object_lost || extension::is_out_of_reach(e); }

/// What has become of one object. At most one member is set.
struct arrival {
    std::shared_ptr<const foreign::byte_view> view;
    std::string copy;
    std::string loss;
};

task<arrival> fetch_one(covey::byte_object data, bool is_input) {
    arrival made;
    for (const bool copies : {false, true}) {
        try {
            if (copies) made.copy = co_await copy_to_heap(data);
            if (!copies) made.view = std::make_shared<const foreign::byte_view>(co_await data.get());
            break;
        } catch (const covey::error& e) {
            if (!is_input) break;
            if (is_gone(e)) made.loss = extension::without_code(e.code(), e.what());
            if (is_gone(e)) break;
            if (e.code() != errc::out_of_memory || copies) throw;
        }
    }
    co_return made;
}

payload with_bytes(const payload& stored, std::string bytes) {
    return {std::move(bytes), {stored.handles.begin(), stored.handles.end() - 1}};
}

std::string heap_form(covey::bytes_view layout) {
    std::string bytes(sizeof(std::uint64_t), '\0');
    return bytes.append(covey::as_text(layout));
}

}  // namespace

const covey::byte_object* body_of(const payload& value) noexcept {
    return value.bytes.empty() && !value.handles.empty() ? std::get_if<covey::byte_object>(&value.handles.back()) : nullptr;
}

bool is_stored(const outcome& ended) noexcept {
    const auto has_body = [](const payload& each) { return body_of(each) != nullptr; };
    return ended.is == status::returned && (has_body(ended.data) || std::ranges::any_of(ended.parts, has_body));
}

task<void> add_digests(outcome* ended) {
    for (std::size_t i = 0; i < ended->count(); ++i) {
        payload& value = ended->part(i);
        if (body_of(value) == nullptr) continue;
        const arrival found = co_await fetch_one(*body_of(value), false);
        if (found.view != nullptr) value.digest = extension::digest_of(std::as_bytes(**found.view));
    }
}

task<void> note_read(std::vector<flow_output> outputs) {
    for (flow_output& each : outputs) co_await extension::take_output(std::move(each));
}

std::vector<flow_value> values_of(const result_ptr& ended) {
    std::vector<flow_value> values(ended->count());
    const bool is_compared = is_stored(*ended);
    for (std::size_t i = 0; i < values.size(); ++i) {
        const payload& part = ended->part(i);
        const covey::byte_object* const body = body_of(part);
        std::uint64_t digest = part.digest;
        if (is_compared && body == nullptr) digest = extension::digest_of(covey::as_bytes_view(part.bytes));
        // The graph compares the digest of an object, and the bytes of any other value. The other field has the payload's address.
        const auto address = std::bit_cast<std::uint64_t>(&part);
        const std::uint64_t in_bytes = body != nullptr ? address : digest;
        values[i].is = body != nullptr ? flow_value::kind::object : flow_value::kind::encoded;
        values[i].digest = body != nullptr ? digest : address;
        values[i].bytes.assign(reinterpret_cast<const char*>(&in_bytes), sizeof in_bytes);
        values[i].objects.push_back({{ended, body != nullptr ? body->state().get() : nullptr}});  // which shares the ownership of `ended`
    }
    return values;
}

std::vector<payload_ptr> payloads_of(const std::vector<flow_value>& values) {
    std::vector<payload_ptr> all;
    all.reserve(values.size());
    for (const flow_value& each : values) {
        std::uint64_t address = each.digest;
        if (each.is == flow_value::kind::object) each.bytes.copy(reinterpret_cast<char*>(&address), sizeof address);
        all.emplace_back(each.objects.front().state, std::bit_cast<const payload*>(address));
    }
    return all;
}

void settle(extension::flow_promise& promise, result_ptr ended) noexcept {
    if (ended->is == status::returned) return promise.set_results(values_of(ended));
    promise.set_failure(std::make_exception_ptr(failed_input{std::move(ended)}));
}

task<arrivals> fetch_arguments(std::vector<payload_ptr>* inputs, std::vector<covey::byte_object> needed) {
    constexpr std::size_t at_once = 16;
    std::multimap<covey::byte_object, std::size_t> positions;
    for (std::size_t i = 0; i < inputs->size(); ++i) {
        if (const covey::byte_object* const body = body_of(*(*inputs)[i])) positions.emplace(*body, i);
    }
    std::ranges::sort(needed, std::less());
    needed.erase(std::unique(needed.begin(), needed.end()), needed.end());
    arrivals all;
    for (std::size_t first = 0; first < needed.size(); first += at_once) {
        std::vector<task<arrival>> fetches;
        for (std::size_t i = first; i < std::min(first + at_once, needed.size()); ++i)
            fetches.push_back(fetch_one(needed[i], positions.contains(needed[i])));
        std::vector<arrival> found = co_await covey::when_all(std::move(fetches));
        for (std::size_t i = 0; i < found.size(); ++i) {
            if (found[i].view != nullptr) all.fetched.emplace(needed[first + i], found[i].view);
            for (auto [at, end] = positions.equal_range(needed[first + i]); at != end; ++at) {
                payload_ptr& input = (*inputs)[at->second];
                if (!found[i].loss.empty()) all.lost.push_back({at->second, found[i].loss});
                if (!found[i].copy.empty()) input = std::make_shared<const payload>(with_bytes(*input, found[i].copy));
            }
        }
    }
    co_return all;
}

task<std::string> copy_to_heap(covey::byte_object body) {
    constexpr std::size_t piece = 8 << 20;
    std::string bytes = heap_form({});
    bytes.reserve(bytes.size() + body.size_bytes());
    for (std::size_t at = 0; at < body.size_bytes(); at += piece) {
        const std::vector<std::uint8_t> some = co_await covey::read_range(body, at, std::min(piece, body.size_bytes() - at));
        bytes.append(reinterpret_cast<const char*>(some.data()), some.size());
    }
    co_return bytes;
}

task<void> keep_here(outcome* ended) {
    const covey::peer_id self = covey::service_host::of(co_await covey::get_context()).calls().self();
    for (std::size_t i = 0; i < ended->count(); ++i) {
        payload& value = ended->part(i);
        const covey::byte_object* const body = body_of(value);
        if (body == nullptr || body->owner() == self) continue;
        arrival found = co_await fetch_one(*body, true);
        if (!found.loss.empty()) throw covey::error(errc::peer_lost, "the host of a result was lost before it had sent it: " + found.loss);
        if (found.view != nullptr) {
            const covey::bytes_view bytes = std::as_bytes(**found.view);
            try {
                value.handles.back() = covey::byte_object(co_await extension::put_bytes(bytes));
            } catch (const covey::error& e) {
                if (e.code() != errc::out_of_memory) throw;
                found.copy = heap_form(bytes);
            }
        }
        if (!found.copy.empty()) value = with_bytes(value, std::move(found.copy));
    }
}

task<result> read_output(flow_output output) {
    const covey::task_context& here = co_await covey::get_context();
    for (extension::flow_inputs source(std::span(&output, 1));;) {
        std::vector<payload_ptr> values = payloads_of(co_await source.wait());
        std::vector<covey::byte_object> needed;
        if (const covey::byte_object* const body = body_of(*values.front())) needed.push_back(*body);
        arrivals found = co_await fetch_arguments(&values, std::move(needed));
        if (found.lost.empty()) {
            co_await extension::take_output(output);
            result made;
            made.data = *values.front();
            made.fetched = std::move(found.fetched);
            co_return made;
        }
        source.recompute(found.lost, here);
    }
}

task<std::vector<payload_ptr>> copy_outputs(std::vector<flow_output> outputs) {
    std::vector<payload_ptr> all;
    for (flow_output& each : outputs) {
        result found = co_await read_output(std::move(each));
        if (!found.fetched.empty()) found.data = with_bytes(found.data, heap_form(std::as_bytes(**found.fetched.begin()->second)));
        all.push_back(std::make_shared<const payload>(std::move(found.data)));
    }
    co_return all;
}

}  // namespace pycovey
