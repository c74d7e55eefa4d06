#pragma once

#include <covey/call/detail/crash_report.hpp>
#include <covey/core/detail/concat.hpp>

#include <cstring>

namespace covey::detail {

COVEY_INLINE std::string describe_crash(const crash_report& report) {
    if (report.cause == crash_cause::exited) return concat({"exit code ", report.number});
    if (report.cause == crash_cause::deadline) return concat({report.function, " ignored its deadline"});
    std::string text = concat({"signal ", report.number, " (", static_cast<const char*>(::strsignal(report.number)), ")"});
    if (report.cause == crash_cause::out_of_memory) text += ", out of memory";
    if (!report.function.empty()) text.append(" in ").append(report.function);
    if (report.unmapped_address == crash_report::stack_overflow)
        text += ": stack overflow (end the recursion, or raise stack_bytes with --covey-limit)";
    return text;
}

inline crash_error::role role_in(const crash_report& report, const call_origin& call, bool is_only_call) {
    using role = crash_error::role;
    const call_origin& culprit = report.culprit;
    if (culprit.generation == 0) return is_only_call ? role::only_call : role::unknown;
    if (culprit.caller != call.caller || culprit.slot != call.slot || culprit.generation != call.generation) return role::bystander;
    return role::culprit;
}

COVEY_INLINE void throw_crash_error(const crash_report& report, errc code, const std::string& where, const function_entry& function,
                                    const call_origin& call, bool is_only_call) {
    const crash_error::role role = role_in(report, call, is_only_call);
    const std::string name = function.readable_name();
    crash_report shown = report;
    if (role != crash_error::role::bystander && report.cause == crash_cause::signal && report.function == name) shown.function.clear();
    std::string text = concat({where, ", while it ran ", name, ": the process ended: ", describe_crash(shown)});
    if (role == crash_error::role::bystander) {
        text += ", which was another call";
    } else if (report.cause == crash_cause::out_of_memory) {
        text += "; use less memory, or declare it with .memory_mib so that fewer calls share a peer";
    }
    throw crash_error(code, text, report.peer, report.cause, report.cause == crash_cause::exited ? 0 : report.number, role);
}

}  // namespace covey::detail
