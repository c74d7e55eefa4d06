#pragma once

#include <covey/core/detail/setting_text.hpp>
#include <covey/fabric/detail/host.hpp>
#include <covey/fabric/impl/object_carrier.hpp>
#include <covey/fabric/objects.hpp>

#include <algorithm>
#include <utility>

namespace covey::fabric {

COVEY_INLINE void carry_objects(std::shared_ptr<const port> over) {
    carry_objects(over != nullptr ? port_list{std::move(over)} : port_list{});
}

COVEY_INLINE void carry_objects(std::vector<std::shared_ptr<const port>> over) {
    for (const std::shared_ptr<const port>& each : over) {
        if (each == nullptr || each->provider() != over.front()->provider())
            throw error(errc::bad_argument, "carry_objects: pass open ports of one provider");
    }
    carrier::set(over.empty() ? nullptr : std::make_shared<object_carrier>(std::move(over)));
}

/// Returns the other cards that can share transfers with this one, starting behind it, as far as locked memory allows.
inline std::vector<std::string> cards_beside(const provider& first) {
    constexpr std::uint64_t locked_bytes_per_card = std::uint64_t{128} << 20;
    // Each costs a thread and buffers, and some hosts have 32.
    const auto max_cards = std::min<std::uint64_t>(detail::locked_memory_limit().value_or(UINT64_MAX) / locked_bytes_per_card, 8);
    if (max_cards < 2) return {};
    std::vector<std::string> cards;
    for (const provider& each : providers()) {  // sorted by device
        if (detail::are_alike(first, each) && each.device != first.device && (cards.empty() || cards.back() != each.device))
            cards.push_back(each.device);
    }
    std::ranges::rotate(cards, std::ranges::lower_bound(cards, first.device));
    if (cards.size() >= max_cards) cards.resize(max_cards - 1);
    return cards;
}

/// Opens the cards of a list with commas, or else the best one and those like it. Throws errc::unreachable if none opens.
inline port_list open_cards(const std::string& list, bool is_flag_set, std::string& errors) {
    port_options options{.provider = {}, .address = {}, .device = {}, .hardware_only = true, .allow_unenforced_access = is_flag_set};
    std::vector<std::string> devices = detail::split_list(list);
    port_list ports;
    if (devices.empty()) {
        ports.push_back(std::make_shared<const port>(options));
        errors = ports.front()->open_errors();
        devices = cards_beside(ports.front()->card());
    }
    for (std::string& each : devices) {
        if (!ports.empty()) options.provider = ports.front()->provider();
        options.device = std::move(each);
        try {
            ports.push_back(std::make_shared<const port>(options));
        } catch (const error& e) {
            errors += detail::concat({errors.empty() ? "" : "; ", e.what()});
        }
    }
    if (ports.empty()) throw error(errc::unreachable, errors);
    return ports;
}

inline detail::rdma_setup open_default_transport(environment& env, const std::string& device, bool is_flag_set, bool has_key) {
    // Starting libfabric takes a quarter of a second, which hosts without a card are spared.
    if (device.empty() && !detail::has_rdma_card())
        return {.reason = "no_hardware", .message = "this host has no RDMA card; COVEY_RDMA_DEVICE=none turns this message off"};
    if (has_key && !is_flag_set)
        return {.reason = "not_allowed",
                .message = "the cluster has a key, and RDMA is not encrypted; pass --covey-allow-unencrypted-rdma"};
    try {
        std::string errors, names;
        port_list opened = open_cards(device, is_flag_set, errors);
        for (const std::shared_ptr<const port>& each : opened) names += detail::concat({names.empty() ? "" : "; ", each->description()});
        env.log(errors.empty() ? log_level::info : log_level::warning,
                detail::concat({"RDMA uses ", names, errors.empty() ? "" : ", because others did not open: ", errors}));
        return {.transport = std::make_shared<object_carrier>(std::move(opened))};
    } catch (const error& e) {
        return {.reason = "open_failed", .message = e.what()};
    }
}

}  // namespace covey::fabric

// cmake/fabric.cmake names this symbol to the linker, which would otherwise drop a static library that the program never calls.
extern "C" {
COVEY_INLINE bool covey_fabric_linked = (covey::detail::rdma_opener.store(&covey::fabric::open_default_transport), true);
}
