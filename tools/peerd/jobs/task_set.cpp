#include <peerd/jobs/task_set.hpp>

#include <peerd/common/failure.hpp>

#include <covey/util/assert.hpp>
#include <covey/util/hex.hpp>

#include <algorithm>
#include <charconv>
#include <fstream>
#include <iterator>
#include <stdexcept>
#include <utility>

namespace peerd {

namespace {

/// The offsets of each line and of the end follow, as hexadecimal digits, and then the lines without their ends.
constexpr std::string_view task_lines_header = "covey-tasks 1\n";
constexpr std::size_t task_offset_digits = 8;
constexpr std::size_t max_task_line_bytes = std::size_t{64} << 10;

[[noreturn]] void reject_task_list() {
    throw_failure(failure_code::bad_argument, "write the numbers of tasks as 1-100, 1-100:5 or 3,7,10-20, each from 0 to 999999999");
}

std::uint32_t take_task_number(std::string_view& text) {
    std::uint32_t number = 0;
    const auto [end, failure] = std::from_chars(text.data(), text.data() + text.size(), number);
    if (failure != std::errc() || number > task_set::max_number) reject_task_list();
    text.remove_prefix(static_cast<std::size_t>(end - text.data()));
    return number;
}

bool take_sign(std::string_view& text, char sign) {
    const bool is_there = text.starts_with(sign);
    if (is_there) text.remove_prefix(1);
    return is_there;
}

}  // namespace

task_set task_set::parse(std::string_view text) {
    task_set all;
    std::uint64_t count = 0;
    for (bool has_more = !text.empty(); has_more; has_more = take_sign(text, ',')) {
        const std::uint32_t first = take_task_number(text);
        const bool is_range = take_sign(text, '-');
        const std::uint32_t last = is_range ? take_task_number(text) : first;
        const std::uint32_t step = is_range && take_sign(text, ':') ? take_task_number(text) : 1;
        if (last < first || step == 0) reject_task_list();
        count += (last - first) / step + 1;
        if (count > max_tasks) throw_failure(failure_code::bad_argument, "an array has at most 1000000 tasks");
        if (step == 1) all.add(first, last);
        for (std::uint32_t each = first; step != 1 && each <= last; each += step) all.add(each, each);
    }
    if (!text.empty()) reject_task_list();
    return all;
}

std::string task_set::text() const {
    std::string all;
    for (const auto& [first, last] : m_ranges) {
        all.append(all.empty() ? "" : ",").append(std::to_string(first));
        if (last != first) all.append("-").append(std::to_string(last));
    }
    return all;
}

void task_set::add(std::uint32_t first, std::uint32_t last) {
    COVEY_ASSERT(first <= last && last <= max_number);
    auto next = m_ranges.upper_bound(first);
    if (next != m_ranges.begin() && std::prev(next)->second + 1 >= first) first = (--next)->first;
    for (; next != m_ranges.end() && next->first <= last + 1; next = m_ranges.erase(next)) last = std::max(last, next->second);
    m_ranges.emplace_hint(next, first, last);
}

void task_set::add(const task_set& other) {
    for (const auto& [first, last] : other.m_ranges) add(first, last);
}

task_set task_set::without(const task_set& other) const {
    task_set rest;
    auto cut = other.m_ranges.begin();
    for (const auto& [begin, last] : m_ranges) {
        std::uint32_t first = begin;
        for (; cut != other.m_ranges.end() && cut->first <= last; ++cut) {
            if (cut->first > first) rest.add(first, cut->first - 1);
            first = std::max(first, cut->second + 1);
            if (cut->second > last) break;  // it may reach into the next range
        }
        if (first <= last) rest.add(first, last);
    }
    return rest;
}

task_set task_set::take(std::uint64_t count) {
    task_set taken;
    while (count != 0 && !empty()) {
        const auto [first, last] = *m_ranges.begin();
        m_ranges.erase(m_ranges.begin());
        const auto end = static_cast<std::uint32_t>(first + std::min<std::uint64_t>(last - first, count - 1));
        taken.m_ranges.emplace(first, end);
        if (end != last) m_ranges.emplace(end + 1, last);
        count -= end - first + 1;
    }
    return taken;
}

std::uint64_t task_set::size() const noexcept {
    std::uint64_t count = 0;
    for (const auto& [first, last] : m_ranges) count += last - first + 1;
    return count;
}

std::vector<std::uint32_t> task_set::numbers() const {
    std::vector<std::uint32_t> all;
    for (const auto& [first, last] : m_ranges) {
        for (std::uint32_t each = first; each <= last; ++each) all.push_back(each);
    }
    return all;
}

task_lines encode_task_lines(std::string_view text) {
    if (text.size() > task_lines::max_bytes) throw_failure(failure_code::bad_argument, "it has more than 256 MiB");
    if (text.starts_with("\xFF\xFE") || text.starts_with("\xFE\xFF"))
        throw_failure(failure_code::bad_argument, "it is UTF-16", "convert it to UTF-8");
    if (text.starts_with("\xEF\xBB\xBF")) text.remove_prefix(3);
    const char line_end = text.find('\n') == text.npos ? '\r' : '\n';
    std::vector<std::string_view> lines;
    task_lines made;
    while (!text.empty()) {
        std::string_view line = text.substr(0, text.find(line_end));
        text.remove_prefix(std::min(line.size() + 1, text.size()));
        if (line.ends_with('\r')) line.remove_suffix(1);
        lines.push_back(line);
        if (lines.size() > max_tasks) throw_failure(failure_code::bad_argument, "it has more than 1000000 lines");
        const auto number = static_cast<std::uint32_t>(lines.size());
        if (line.size() > max_task_line_bytes || line.find('\0') != line.npos)
            throw_failure(failure_code::bad_argument,
                          "line " + std::to_string(number) + " has a NUL byte or more than 64 KiB, so it cannot be an argument");
        if (!line.empty()) made.tasks.add(number, number);
    }
    if (made.tasks.empty()) throw_failure(failure_code::bad_argument, "it has no lines");
    if (made.tasks.range_count() > task_set::max_given_ranges)
        throw_failure(failure_code::bad_argument, "it has more than 5000 gaps", "remove its empty lines");
    made.stored = task_lines_header;
    std::uint64_t offset = task_lines_header.size() + (lines.size() + 1) * task_offset_digits;
    for (const std::string_view each : lines)
        made.stored += covey::util::to_hex(std::exchange(offset, offset + each.size()), task_offset_digits);
    made.stored += covey::util::to_hex(offset, task_offset_digits);
    for (const std::string_view each : lines) made.stored += each;
    return made;
}

std::vector<std::string> read_task_lines(const std::string& path, const std::vector<std::uint32_t>& numbers) {
    const auto require = [](bool holds) {
        if (!holds) throw std::runtime_error("the lines of --each-line are damaged, or need a newer peerd");
    };
    std::ifstream file(path, std::ios::binary);
    const auto read = [&](std::uint64_t offset, std::uint64_t bytes) {
        require(bytes <= max_task_line_bytes);
        std::string text(bytes, '\0');
        require(file.seekg(static_cast<std::streamoff>(offset)).read(text.data(), std::ssize(text)).good());
        return text;
    };
    const auto offset_of = [&](std::uint64_t index) {
        const auto offset = covey::util::from_hex(read(task_lines_header.size() + index * task_offset_digits, task_offset_digits));
        require(offset.has_value());
        return offset.value_or(0);
    };
    require(read(0, task_lines_header.size()) == task_lines_header);
    const std::uint64_t first_line = offset_of(0);
    std::vector<std::string> lines;
    for (const std::uint64_t each : numbers) {
        require(each != 0 && task_lines_header.size() + each * task_offset_digits < first_line);
        const std::uint64_t begin = offset_of(each - 1);
        lines.push_back(read(begin, offset_of(each) - begin));
    }
    return lines;
}

}  // namespace peerd
