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

}  // namespace covey::tune::detail
