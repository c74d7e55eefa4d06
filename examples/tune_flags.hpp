// The `--name value` flags of the tuning examples.
#pragma once

#include <algorithm>
#include <charconv>
#include <cstdint>
#include <cstdio>
#include <initializer_list>
#include <optional>
#include <span>
#include <string>
#include <string_view>

class flags {
public:
    // `known` has entries such as "--trials N", where N stands for a number. Prints them as the usage if the arguments do not fit.
    flags(std::span<const std::string> args, std::initializer_list<std::string_view> known)
        : m_args(args), m_are_valid(args.size() % 2 == 1) {
        for (std::size_t i = 1; m_are_valid && i < args.size(); i += 2) {
            m_are_valid = std::any_of(known.begin(), known.end(), [&](std::string_view each) {
                return each.substr(0, each.find(' ')) == args[i] && (!each.ends_with(" N") || parse(args[i + 1]));
            });
        }
        if (m_are_valid) return;
        std::string usage = "usage: " + args[0];
        for (const std::string_view each : known) usage.append(" [").append(each).append("]");
        std::fprintf(stderr, "%s\n", usage.c_str());
    }

    bool are_valid() const { return m_are_valid; }
    // Empty if the flag is absent.
    std::string_view text(std::string_view name) const {
        for (std::size_t i = 1; i + 1 < m_args.size(); i += 2) {
            if (m_args[i] == name) return m_args[i + 1];
        }
        return {};
    }
    std::uint64_t number(std::string_view name, std::uint64_t otherwise) const { return parse(text(name)).value_or(otherwise); }

private:
    static std::optional<std::uint64_t> parse(std::string_view text) {
        std::uint64_t value = 0;
        const std::from_chars_result read = std::from_chars(text.data(), text.data() + text.size(), value);
        if (read.ec != std::errc() || read.ptr != text.data() + text.size()) return std::nullopt;
        return value;
    }

    std::span<const std::string> m_args;
    bool m_are_valid;
};
