#pragma once

#include <covey/tune/detail/initial_failures.hpp>

#include <algorithm>

namespace covey::tune::detail {

std::string failure_signature(const trial_record& failed) {
    std::string text = failed.error;
    if (const std::size_t first = text.find('\n'); first != std::string::npos) text.erase(first, text.rfind('\n') - first);
    const auto is_in_word = [&text](std::size_t at) { return at < text.size() && (text[at] | 0x20) >= 'a' && (text[at] | 0x20) <= 'z'; };
    for (const parameter& each : failed.parameters) {
        const std::string value = each.text();
        for (std::size_t at = text.find(value); !value.empty() && at != std::string::npos; at = text.find(value, at + 1)) {
            if (!is_in_word(at - 1) && !is_in_word(at + value.size())) text.erase(at, value.size());
        }
    }
    std::erase_if(text, [](char c) { return (c >= '0' && c <= '9') || c == '.' || c == '-'; });
    return text;
}

std::vector<std::size_t> reopen_failed(std::vector<stored_trial>& trials, std::uint32_t retry_failed, bool has_new_command) {
    const auto has_worked = [](const stored_trial& each) {
        return each.record.state != trial_state::failed && each.record.state > trial_state::running;
    };
    const bool has_success = std::any_of(trials.begin(), trials.end(), has_worked);
    std::vector<std::size_t> reopened;
    for (stored_trial& each : trials) {
        trial_record& record = each.record;
        if (record.state != trial_state::failed) continue;
        // A trial that ends the study's process must not come back in every run.
        const bool starts_over = has_new_command || (!has_success && !record.error.starts_with(no_retries_prefix));
        if (!starts_over && record.restarts >= retry_failed) continue;
        record.restarts = starts_over ? 0 : record.restarts + 1;
        record.state = trial_state::waiting;
        record.error.clear();
        if (record.checkpoint.empty()) record.reports.clear();
        reopened.push_back(record.number);
    }
    return reopened;
}

}  // namespace covey::tune::detail
