#pragma once

#include <covey/tune/detail/checkpoint_key.hpp>
#include <covey/util/hex.hpp>

#include <bit>
#include <charconv>
#include <cmath>
#include <tuple>

namespace covey::tune::detail {

std::string checkpoint_key::prefix_of(std::size_t trial) { return "trial-" + std::to_string(trial) + "-step-"; }

std::string checkpoint_key::text(const std::string& attempt) const {
    return prefix_of(trial) + std::to_string(committed.step) + "-" + attempt + "-value-" +
           util::to_hex(std::bit_cast<std::uint64_t>(committed.value));
}

std::optional<checkpoint_key> checkpoint_key::parse(std::string_view key) {
    const auto read_after = [key](std::string_view label, auto& number, int base) {
        const std::size_t at = key.find(label);
        return at != std::string_view::npos &&
               std::from_chars(key.data() + at + label.size(), key.data() + key.size(), number, base).ec == std::errc();
    };
    checkpoint_key found;
    std::uint64_t bits = 0;
    if (!read_after("trial-", found.trial, 10) || !read_after("-step-", found.committed.step, 10) || !read_after("-value-", bits, 16))
        return std::nullopt;
    found.committed.value = std::bit_cast<double>(bits);
    return found;
}

bool is_better_checkpoint(std::string_view key, std::string_view other, direction goal) {
    const auto rank = [goal](const measurement& of) {
        return std::tuple(std::isnan(of.value), std::isnan(of.value) ? 0 : as_loss(of.value, goal), ~of.step);
    };
    const std::optional<checkpoint_key> mine = checkpoint_key::parse(key), theirs = checkpoint_key::parse(other);
    return mine && (!theirs || rank(mine->committed) < rank(theirs->committed));
}

}  // namespace covey::tune::detail
