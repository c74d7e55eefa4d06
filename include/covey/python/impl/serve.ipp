#include <covey/call/remote.hpp>
#include <covey/python/exported.hpp>
#include <covey/python/impl/exchange.hpp>
#include <covey/wire/demangle.hpp>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <map>

namespace covey::python::detail {

namespace {

task<reply> (*interpreter)(context&, request) = nullptr;

std::map<std::string, export_entry>& exports() {
    static std::map<std::string, export_entry> all;
    return all;
}

std::size_t positional_count(const export_entry& entry, const request& what) {
    const auto* const all = std::get_if<sequence>(&what.arguments.root.data);
    if (all == nullptr || all->items.size() < what.keywords.size()) throw error(errc::bad_argument, entry.name + ": malformed arguments");
    return all->items.size() - what.keywords.size();
}

void refuse_other_arguments(const export_entry& entry, const request& what) {
    const std::size_t count = positional_count(entry, what);
    if (count > entry.parameters.size()) {
        throw error(errc::bad_argument,
                    entry.name + " takes " + std::to_string(entry.parameters.size()) + " arguments, not " + std::to_string(count));
    }
    for (const std::string& each : what.keywords) {
        const auto at = std::ranges::find(entry.parameters, each);
        if (at == entry.parameters.end()) throw error(errc::bad_argument, entry.name + " has no argument '" + each + "'");
        if (std::cmp_less(at - entry.parameters.begin(), count))
            throw error(errc::bad_argument, "argument '" + each + "' of " + entry.name + " is given twice");
    }
}

reply raised(std::string type, std::string text) { return {.is = status::raised, .type = std::move(type), .text = std::move(text)}; }

task<reply> run_export(request what) {
    const auto found = exports().find(what.name);
    if (found == exports().end()) {
        std::string names;
        for (const auto& [name, entry] : exports()) names += (names.empty() ? ", only " : ", ") + name;
        co_return reply_of(status::refused, "the program exports no " + what.name + names);
    }
    task<message> running;
    try {
        refuse_other_arguments(found->second, what);
        running = found->second.bind(found->second, what);
    } catch (const error& e) {
        co_return raised("TypeError", covey::detail::without_code(e.code(), e.what()));
    }
    try {
        reply answer;
        answer.result = co_await std::move(running);
        co_return answer;
    } catch (const std::exception& e) {
        co_return raised(covey::detail::demangle(typeid(e).name()), e.what());
    }
}

task<reply> serve_request(context* about, request what) {
    const bool is_export = what.what == action::call_export;
    if (!is_export && interpreter == nullptr) co_return reply_of(status::refused, "it is no Python process", about->self());
    try {
        co_await fetch_arrays(&what.arguments);
    } catch (const error& e) {
        if (e.code() != errc::object_lost && !is_out_of_reach(e)) throw;
        co_return reply_of(status::input_lost, e.what(), about->self());
    }
    task<reply> running = is_export ? run_export(std::move(what)) : interpreter(*about, std::move(what));
    reply answer = co_await std::move(running);
    answer.by = about->self();
    co_return answer;
}

}  // namespace

void set_interpreter(task<reply> (*run)(context&, request)) { interpreter = run; }

void add_export(const export_entry& entry) {
    if (exports().try_emplace(entry.name, entry).second) return;
    std::fprintf(stderr, "covey: two functions are exported to Python as %s; rename one\n", entry.name.c_str());
    std::abort();  // during static initialization, where nothing could catch an exception
}

const value& argument_for(const export_entry& entry, const request& what, std::size_t index, bool is_optional) {
    static const value none;
    const std::size_t count = positional_count(entry, what);
    const std::vector<value>& items = std::get<sequence>(what.arguments.root.data).items;
    if (index < count) return items[index];
    const auto at = std::ranges::find(what.keywords, entry.parameters[index]);
    if (at != what.keywords.end()) return items[count + static_cast<std::size_t>(at - what.keywords.begin())];
    if (!is_optional) throw error(errc::bad_argument, "argument '" + entry.parameters[index] + "' of " + entry.name + " is missing");
    return none;
}

task<reply> serve(context& about, request what) { return serve_request(&about, std::move(what)); }

task<reply> call_serve(call_options options, request what) { return remote(options, fn<serve>, std::move(what)); }

}  // namespace covey::python::detail
