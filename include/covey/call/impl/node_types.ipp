#pragma once

#include <covey/call/detail/node_types.hpp>
#include <covey/call/detail/resource_request.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/setting_numbers.hpp>
#include <covey/core/detail/setting_text.hpp>
#include <covey/util/hex.hpp>

#include <algorithm>
#include <cmath>
#include <tuple>

namespace covey::detail {

[[noreturn]] inline void throw_bad_node_type(std::string_view part, std::string_view why) {
    throw error(errc::bad_argument,
                concat({node_types_variable, ": \"", part, "\" ", why,
                        "; write NAME:cpus=N,gpus=N,memory_mib=N,max=N,resource.NAME=N,label.NAME=VALUE and separate types with ';'"}));
}

/// Keeps all punctuation but % , : ; =
inline std::string escape_node_text(std::string_view text) { return util::percent_encoded(text, R"(!"#$&'()*+-./<>?@[\]^_`{|}~)"); }

inline std::string unescape_node_text(std::string_view text) {
    if (std::optional<std::string> plain = util::percent_decoded(trim(text))) return std::move(*plain);
    throw_bad_node_type(trim(text), "has a % without two hex digits");
}

inline void set_node_type_field(node_type& type, std::string_view item) {
    constexpr std::string_view label = "label.", resource = "resource.";
    const std::size_t equals = item.find('=');
    if (equals == std::string_view::npos) throw_bad_node_type(item, "has no value");
    const std::string key = unescape_node_text(item.substr(0, equals)), value = unescape_node_text(item.substr(equals + 1));
    const auto number = [&](std::uint32_t max) {
        const std::optional<std::uint64_t> n = read_count(value);
        if (!n || *n > max) throw_bad_node_type(item, concat({"needs a whole number up to ", max}));
        return static_cast<std::uint32_t>(*n);
    };
    if (key == "cpus") {
        type.cpus = number(UINT16_MAX);
    } else if (key == "gpus") {
        type.gpus = number(UINT16_MAX);
    } else if (key == "memory_mib") {
        type.memory_mib = number(UINT32_MAX);
    } else if (key == "max") {
        type.max_nodes = number(UINT32_MAX);
    } else if (key.starts_with(resource) && key != resource) {
        type.resources[key.substr(resource.size())] = number(UINT32_MAX);
    } else if (key.starts_with(label) && key != label) {
        type.labels[key.substr(label.size())] = value;
    } else {
        throw_bad_node_type(item, "has an unknown key");
    }
}

COVEY_INLINE std::vector<node_type> parse_node_types(std::string_view text) {
    std::vector<node_type> types;
    while (!text.empty()) {
        const std::string_view one = text.substr(0, text.find(';'));
        text.remove_prefix(std::min(one.size() + 1, text.size()));
        if (trim(one).empty()) continue;
        const std::size_t colon = one.find(':');
        node_type& type = types.emplace_back();
        type.name = unescape_node_text(one.substr(0, colon));
        if (colon == std::string_view::npos || type.name.empty()) throw_bad_node_type(one, "does not begin with a name and ':'");
        for (const std::string& item : split_list(one.substr(colon + 1))) set_node_type_field(type, item);
    }
    return types;
}

COVEY_INLINE std::string format_node_types(std::span<const node_type> types) {
    std::string text;
    for (const node_type& type : types) {
        text += concat({text.empty() ? "" : ";", escape_node_text(type.name), ":cpus=", type.cpus, ",gpus=", type.gpus,
                        ",memory_mib=", type.memory_mib, ",max=", type.max_nodes});
        for (const auto& [name, count] : type.resources) text += concat({",resource.", escape_node_text(name), "=", count});
        for (const auto& [name, value] : type.labels) text += concat({",label.", escape_node_text(name), "=", escape_node_text(value)});
    }
    return text;
}

COVEY_INLINE std::size_t times_fitting(const demand& request, const node_type& type) {
    const auto has_label = [&type](const auto& label) {
        const auto at = type.labels.find(label.first);
        return at != type.labels.end() ? at->second == label.second : label.first == node_type_label && label.second == type.name;
    };
    if (type.cpus == 0 || !std::all_of(request.labels.begin(), request.labels.end(), has_label) ||
        std::any_of(request.not_labels.begin(), request.not_labels.end(), has_label))
        return 0;
    const auto scaled = [](double amount) { return static_cast<std::uint32_t>(std::lround(std::clamp(amount, 0.0, 1e6) * 1000)); };
    const quantities needs{
        scaled(request.cores), scaled(request.gpus), request.memory_mib, {request.resources.begin(), request.resources.end()}};
    return needs.times_in({scaled(type.cpus), scaled(type.gpus), type.memory_mib, {type.resources.begin(), type.resources.end()}});
}

COVEY_INLINE void merge_demand(std::vector<demand>& all) {
    constexpr std::size_t max_entries = 256;
    const auto key = [](const demand& d) {
        return std::tie(d.from, d.function, d.cores, d.gpus, d.memory_mib, d.resources, d.labels, d.not_labels);
    };
    std::sort(all.begin(), all.end(), [](const demand& a, const demand& b) { return a.longest_ns > b.longest_ns; });
    std::vector<demand> merged;
    for (demand& each : all) {
        const auto same = std::find_if(merged.begin(), merged.end(), [&](const demand& known) { return key(known) == key(each); });
        if (same != merged.end() && each.from != demand::source::gang) {
            same->count += std::min(each.count, UINT64_MAX - same->count);
        } else if (merged.size() < max_entries) {
            merged.push_back(std::move(each));
        }
    }
    all = std::move(merged);
}

}  // namespace covey::detail
