// peerd-run: `peerd run` on one host, without peerd's dependencies.
#include <peerd/launch/run_options.hpp>

#include <covey/core/detail/setting_numbers.hpp>
#include <covey/process/impl/launching/derive.ipp>
#include <covey/process/impl/launching/files.ipp>
#include <covey/process/impl/launching/host.ipp>

#include <algorithm>
#include <cstdio>
#include <set>
#include <stdexcept>

namespace {

using peerd::job_options;
using peerd::run_option;
using peerd::run_options;

constexpr int misused = 2;

bool is_listed(std::string_view names, const std::string& name) {
    return name.find(',') == std::string::npos && ("," + std::string(names) + ",").find("," + name + ",") != std::string::npos;
}

void set_option(job_options& job, const run_option& option, const std::string& name, const std::string& value) {
    const auto refuse = [&](const std::string& expected) { throw std::invalid_argument(name + ": \"" + value + "\" is not " + expected); };
    if (option.text != nullptr) {
        job.*option.text = value;
    } else if (option.flag != nullptr) {
        const std::optional<bool> is_on = covey::detail::read_switch(value);
        if (!is_on) refuse("true or false");
        job.*option.flag = is_on.value_or(false);
    } else {
        constexpr std::uint64_t second = 1'000'000'000;
        const bool is_time = option.value_name == "S";
        std::uint64_t number =
            (is_time ? covey::detail::read_duration(value, second) : covey::detail::read_count(value)).value_or(UINT64_MAX);
        if (is_time) number = number / second + (number % second != 0 ? 1 : 0);
        if (std::cmp_less(number, option.min) || std::cmp_greater(number, option.max))
            refuse("a number " + std::string(is_time ? "of seconds " : "") + "from " + std::to_string(option.min) + " to " +
                   std::to_string(option.max));
        job.*option.number = static_cast<unsigned>(number);
    }
}

int print_help() {
    std::puts("Start a program as several processes of one mesh on this host\nUsage: peerd-run [OPTIONS] PROGRAM [ARGUMENTS]\n\nOptions:");
    for (const run_option& each : run_options) {
        std::string name(each.names);
        name.append(" ").append(each.value_name == "S" ? "DURATION" : each.value_name);
        std::printf("  %-24s%s\n", name.c_str(), each.help);
    }
    std::printf("\n%s\nFor other hosts, use `peerd run --address`.\n", peerd::run_help);
    return 0;
}

int run(int argc, char** argv) {
    job_options job;
    std::set<const run_option*> given;
    int at = 1;
    for (; at < argc && argv[at][0] == '-'; ++at) {
        const std::string word = argv[at];
        const bool is_long = word.starts_with("--");
        const std::string name = word.substr(0, is_long ? word.find('=') : 2);
        if (is_listed("-h,--help", name)) return print_help();
        if (name == "--version") return std::puts("peerd-run " COVEY_VERSION) < 0 ? 1 : 0;
        if (is_listed(peerd::options_for_other_hosts, name))
            throw std::invalid_argument(name + " is for jobs on several hosts; use `peerd run --address`");
        const auto* const option = std::ranges::find_if(run_options, [&](const run_option& each) { return is_listed(each.names, name); });
        if (option == run_options.end()) break;
        const bool is_flag = option->flag != nullptr;
        if (!given.insert(option).second && !is_flag) throw std::invalid_argument(name + " is given twice");
        if (word == name && !is_flag && ++at == argc) throw std::invalid_argument(name + " needs a value");
        set_option(job, *option, name, word != name ? word.substr(name.size() + (is_long ? 1 : 0)) : is_flag ? "true" : argv[at]);
    }
    for (const run_option& each : run_options) {
        const char* const value = each.variable != nullptr && !given.contains(&each) ? std::getenv(each.variable) : nullptr;
        if (value == nullptr || *value == '\0') continue;
        set_option(job, each, each.variable, value);
        given.insert(&each);
    }
    const auto is_given = [&given](const char* name) {
        return std::ranges::any_of(given, [name](const run_option* each) { return is_listed(each->names, name); });
    };
    return complete_job(job, {argv + at, argv + argc}, is_given, "peerd-run") ? run_job(job) : misused;
}

}  // namespace

int main(int argc, char** argv) {
    try {
        return run(argc, argv);
    } catch (const std::invalid_argument& e) {
        std::fprintf(stderr, "peerd: %s; see peerd-run --help\n", e.what());
        return misused;
    } catch (const peerd::start_failure& failure) {
        std::fprintf(stderr, "peerd: %s\n", failure.what.c_str());
        return failure.exit_code;
    } catch (const std::exception& e) {
        std::fprintf(stderr, "peerd: %s\n", e.what());
        return 1;
    }
}
