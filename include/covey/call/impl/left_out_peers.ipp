#pragma once

#include <covey/call/build.hpp>
#include <covey/call/detail/left_out_peers.hpp>
#include <covey/call/function_table.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/mesh/companion_label.hpp>

#include <algorithm>

namespace covey::detail {

COVEY_INLINE void left_out_peers::on_member(environment& env, const member& other) {
    const bool has_same_functions = other.table_digest() == function_table::instance().digest();
    if (has_same_functions && other.build_hash() == build_claim::current()) return;
    if (!other.is_live()) {
        const std::lock_guard lock(m_mutex);
        std::erase_if(m_deferred, [&other](const member& each) { return each.id() == other.id(); });
        return;
    }
    if (other.label(companion_label)) return;
    if (other.role() == member_role::observer || (!has_same_functions && other.role() != member_role::serve)) return;
    bool is_last = false;
    {
        const std::lock_guard lock(m_mutex);
        if (m_named.size() == max_named || std::find(m_named.begin(), m_named.end(), other.id()) != m_named.end()) return;
        m_named.push_back(other.id());
        is_last = m_named.size() == max_named;
        if (!has_same_functions) {
            m_deferred.push_back(other);
            m_has_deferred.store(true, std::memory_order_relaxed);
            return;
        }
    }
    constexpr const char* advice =
        " runs another build of this program, so the two share no untargeted work; start the same "
        "executable and libraries on both, or give both the same COVEY_BUILD_TAG";
    env.log(log_level::warning,
            concat({other.name(), " at ", to_string(other.address()), advice, is_last ? " (further such peers are not named)" : ""}));
}

COVEY_INLINE void left_out_peers::report_deferred(environment& env) {
    std::vector<member> others;
    {
        const std::lock_guard lock(m_mutex);
        others.swap(m_deferred);
        m_has_deferred.store(false, std::memory_order_relaxed);
    }
    for (const member& other : others) {
        env.log(log_level::warning, concat({other.name(), " at ", to_string(other.address()),
                                            " gets no untargeted work, because its program has other remote functions than this one"}));
    }
}

}  // namespace covey::detail
