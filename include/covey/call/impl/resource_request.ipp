#pragma once

#include <covey/call/detail/resource_request.hpp>
#include <covey/core/detail/concat.hpp>

#include <algorithm>
#include <charconv>
#include <cmath>

namespace covey::detail {

COVEY_INLINE std::string decimal(std::uint64_t thousandths) {
    std::string text = concat({thousandths / 1000});
    if (thousandths % 1000 == 0) return text;
    std::string rest = concat({1000 + thousandths % 1000}).substr(1);
    while (rest.back() == '0') rest.pop_back();
    return concat({text, ".", rest});
}

inline std::uint32_t thousandths(double number, const char* of_what) {
    if (!(number >= 0) || number > 1e6)
        throw error(errc::bad_argument, concat({"call options: expected a number from 0 to 1000000 for ", of_what}));
    return static_cast<std::uint32_t>(std::lround(number * 1000));
}

/// Calls `take(name, value)` for each "name=value" of a list with commas; `value` is none where there is no '='.
template <class F>
void for_each_pair(std::string_view list, F take) {
    while (!list.empty()) {
        const std::size_t comma = std::min(list.find(','), list.size());
        std::string_view one = list.substr(0, comma);
        list.remove_prefix(std::min(comma + 1, list.size()));
        while (!one.empty() && one.front() == ' ') one.remove_prefix(1);
        while (!one.empty() && one.back() == ' ') one.remove_suffix(1);
        const std::size_t equals = one.find('=');
        if (one.empty() || equals == 0)
            throw error(errc::bad_argument, concat({"\"", one, "\" in call options has no name; write name=value"}));
        const bool has_value = equals != std::string_view::npos;
        take(one.substr(0, equals), has_value ? one.substr(equals + 1) : std::string_view(), has_value);
    }
}

// ---- quantities

COVEY_INLINE std::uint32_t quantities::of(std::string_view name) const noexcept {
    const auto at = std::find_if(named.begin(), named.end(), [name](const auto& each) { return each.first == name; });
    return at != named.end() ? at->second : 0;
}

COVEY_INLINE bool quantities::competes_with(const quantities& other) const noexcept {
    return (cores != 0 && other.cores != 0) || (gpus != 0 && other.gpus != 0) || (memory_mib != 0 && other.memory_mib != 0) ||
           std::any_of(named.begin(), named.end(), [&other](const auto& each) { return other.names(each.first); });
}

COVEY_INLINE bool quantities::fits_without_cores(const quantities& total) const noexcept {
    return gpus <= total.gpus && memory_mib <= total.memory_mib &&
           std::all_of(named.begin(), named.end(), [&total](const auto& each) { return each.second <= total.of(each.first); });
}

COVEY_INLINE std::size_t quantities::times_in(const quantities& total) const noexcept {
    std::size_t times = 65535;
    const auto count = [&times](std::uint64_t need, std::uint64_t there) {
        if (need != 0) times = std::min<std::size_t>(times, there / need);
    };
    count(cores, total.cores);
    // Parts of a GPU do not add up over two of them.
    if (gpus != 0) times = std::min<std::size_t>(times, gpus < 1000 ? total.gpus / 1000 * (1000 / gpus) : total.gpus / gpus);
    count(memory_mib, total.memory_mib);
    for (const auto& [name, n] : named) count(n, total.of(name));
    return times;
}

COVEY_INLINE std::string quantities::text() const {
    std::vector<std::string> all;
    if (gpus != 0) all.push_back(concat({decimal(gpus), gpus == 1000 ? " gpu" : " gpus"}));
    if (cores != 0) all.push_back(concat({decimal(cores), cores == 1000 ? " core" : " cores"}));
    if (memory_mib != 0) all.push_back(concat({memory_mib, " MiB of memory"}));
    for (const auto& [name, count] : named) all.push_back(concat({count, " ", name}));
    std::string text;
    for (std::size_t i = 0; i < all.size(); ++i) text += concat({i == 0 ? "" : i + 1 < all.size() ? ", " : " and ", all[i]});
    return text;
}

COVEY_INLINE void quantities::append_to(byte_buffer& out) const {
    byte_writer writer(out);
    writer.number(cores);
    writer.number(gpus);
    writer.number(memory_mib);
    writer.number(reservation);
    writer.number(static_cast<std::uint8_t>(named.size()));
    for (const auto& [name, count] : named) {
        writer.text(name);
        writer.number(count);
    }
}

COVEY_INLINE bool quantities::names(std::string_view name) const noexcept {
    return std::any_of(named.begin(), named.end(), [name](const auto& each) { return each.first == name; });
}

COVEY_INLINE quantities quantities::take(bytes_view& from) {
    byte_reader reader(from);
    quantities q;
    q.cores = reader.number<std::uint32_t>();
    q.gpus = reader.number<std::uint32_t>();
    q.memory_mib = reader.number<std::uint32_t>();
    q.reservation = reader.number<std::uint64_t>();
    const std::size_t n = reader.number<std::uint8_t>();
    if (n > named_max) throw error(errc::bad_message, "a call requests too many kinds of resources");
    for (std::size_t i = 0; i < n; ++i) {
        std::string name(reader.text(64));
        if (q.names(name)) throw error(errc::bad_message, "a call names a resource twice");  // both would be taken, where one fits
        q.named.emplace_back(std::move(name), reader.number<std::uint32_t>());
    }
    from = from.last(reader.left());
    return q;
}

// ---- resource_request

COVEY_INLINE void end(const resource_request* what) noexcept { delete what; }

COVEY_INLINE request_ptr copy_of(const resource_request* what) {
    return request_ptr(what != nullptr ? new resource_request(*what) : nullptr);
}

COVEY_INLINE request_ptr request_of(const call_options& options) {
    if (!asks_for_something(options)) return nullptr;
    auto all = std::make_unique<resource_request>();
    all->among.assign(options.any_of.begin(), options.any_of.end());
    all->needs.cores = thousandths(options.cores, "cores");
    all->needs.gpus = thousandths(options.gpus, "gpus");
    if (all->needs.gpus > 1000 && all->needs.gpus % 1000 != 0) {
        throw error(errc::bad_argument,
                    concat({"a call cannot request ", decimal(all->needs.gpus), " gpus: use a fraction below 1 or a whole number"}));
    }
    all->needs.memory_mib = options.memory_mib;
    all->needs.reservation = options.reservation;
    for_each_pair(options.resources, [&all](std::string_view name, std::string_view value, bool has_count) {
        std::uint32_t count = 1;
        const auto [end, why] = std::from_chars(value.data(), value.data() + value.size(), count);
        if (has_count && (why != std::errc() || end != value.data() + value.size())) {
            throw error(errc::bad_argument,
                        concat({"\"", value, "\" is not a valid count of ", name, "; write name=count, as in licences=2"}));
        }
        if (all->needs.names(name)) throw error(errc::bad_argument, concat({"a call names \"", name, "\" twice among its resources"}));
        all->needs.named.emplace_back(name, count);
    });
    if (all->needs.named.size() > quantities::named_max) {
        throw error(errc::bad_argument, concat({"a call can request ", quantities::named_max, " kinds of resources at most"}));
    }
    for_each_pair(options.where, [&all](std::string_view name, std::string_view value, bool has_value) {
        const bool is_wanted = name.back() != '!';
        if (!is_wanted) name.remove_suffix(1);
        if (!has_value || name.empty()) {
            throw error(errc::bad_argument, "invalid `where` in call options: write zone=a, or zone!=a to exclude a label");
        }
        all->labels.push_back({std::string(name), std::string(value), is_wanted});
    });
    return request_ptr(all.release());
}

COVEY_INLINE request_ptr spread_request_of(const call_options& options) {
    const request_ptr plain = request_of(options);
    if (plain == nullptr) return nullptr;
    resource_request spread = *plain;
    spread.spread = true;
    return copy_of(&spread);
}

COVEY_INLINE request_ptr rerun_request_of(call_options options) {
    options.reservation = 0;
    return request_of(options);
}

COVEY_INLINE void throw_resource_deadlock(const std::string& function, const quantities& needs) {
    throw error(
        errc::deadlock_suspected,
        concat({function, " needs ", needs.text(),
                ", but that is held by calls that are waiting for resources themselves; request it in the parent or the child, not both, "
                "or run fewer parents at a time"}));
}

COVEY_INLINE bool resource_request::has_labels(const member& m) const {
    return std::all_of(labels.begin(), labels.end(),
                       [&m](const label& each) { return (m.label(each.name) == each.value) == each.is_wanted; });
}

COVEY_INLINE bool resource_request::may_come(const std::vector<const member*>& all) const {
    // Each of them has one GPU, as much memory as that peer, and no custom resources.
    if (needs.gpus == 0 || needs.gpus > 1000 || !needs.named.empty() || !among.empty()) return false;
    if (std::any_of(all.begin(), all.end(), [this](const member* m) { return suits(*m); })) return false;
    return std::any_of(all.begin(), all.end(), [this](const member* m) {
        return m->label(gpu_processes_label).has_value() && has_labels(*m) && needs.memory_mib <= m->memory_mib();
    });
}

COVEY_INLINE bool are_gpu_processes_missing(const member& of, const std::vector<member>& all) {
    const std::optional<std::string_view> processes = of.label(gpu_processes_label);
    if (!processes) return false;
    const std::string id = to_string(of.id());
    const auto there = std::count_if(all.begin(), all.end(), [&id](const member& m) { return m.label(gpu_process_label) == id; });
    return std::to_string(there) != *processes;
}

COVEY_INLINE void resource_request::throw_impossible(const std::string& function, const std::vector<const member*>& all) const {
    std::string asked;
    for (const label& each : labels) {
        asked += concat({asked.empty() ? "" : " and ", each.name, each.is_wanted ? "=" : "!=", each.value});
    }
    std::vector<const member*> there;
    std::copy_if(all.begin(), all.end(), std::back_inserter(there), [this](const member* m) { return has_labels(*m); });
    if (there.empty()) {
        throw error(errc::no_such_resources, concat({function, " requires the labels ", asked,
                                                     ", which no member matches; set labels with --label or COVEY_LABELS"}));
    }
    std::erase_if(there, [this](const member* m) { return !may_use(*m); });
    if (there.empty()) {
        throw error(errc::no_such_resources,
                    concat({function, " needs a worker process, and none is left that runs this build; see the job's output for why"}));
    }
    // The first thing of which nobody has enough, and who has most of it.
    const auto complain = [&](const quantities& need, auto amount_of) {
        const member* best = nullptr;
        std::uint64_t together = 0;
        for (const member* m : there) {
            const std::uint64_t amount = amount_of(quantities::of_member(*m));
            together += amount;
            if (best == nullptr || amount > amount_of(quantities::of_member(*best))) best = m;
        }
        const std::uint64_t most = amount_of(quantities::of_member(*best));
        if (most >= amount_of(need)) return;
        const auto number = [&](std::uint64_t amount) { return need.gpus != 0 || need.cores != 0 ? decimal(amount) : concat({amount}); };
        std::string text = concat({function, " needs ", need.text(), "; the mesh has ", together == 0 ? "none" : number(together)});
        if (together > most) text += concat({" in total, and ", number(most), " at most on one peer (", best->name(), ")"});
        if (!asked.empty()) text += concat({" where ", asked});
        throw error(errc::no_such_resources, text);
    };
    if (needs.gpus != 0) complain({.gpus = needs.gpus}, [](const quantities& q) { return std::uint64_t{q.gpus}; });
    if (needs.cores != 0) complain({.cores = needs.cores}, [](const quantities& q) { return std::uint64_t{q.cores}; });
    if (needs.memory_mib != 0) complain({.memory_mib = needs.memory_mib}, [](const quantities& q) { return std::uint64_t{q.memory_mib}; });
    for (const auto& each : needs.named) {
        quantities one;
        one.named = {each};
        complain(one, [&each](const quantities& q) { return std::uint64_t{q.of(each.first)}; });
    }
    throw error(errc::no_such_resources, concat({function, " needs ", needs.text(), " on one peer, and none has all of that"}));
}

}  // namespace covey::detail
