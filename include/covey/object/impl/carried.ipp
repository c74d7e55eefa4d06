// Reading some bytes of an object over a carrier: the source lends them, the reader fills its slices, and the source confirms the loan.
#pragma once

#include <covey/call/remote.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/object/carrier.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/object/detail/rdma_service.hpp>
#include <covey/object/impl/loans.ipp>
#include <covey/object/impl/write_fence.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/when_all.hpp>
#include <covey/task/when_any.hpp>

#include <algorithm>
#include <optional>
#include <stdexcept>
#include <string>
#include <vector>

namespace covey::detail {

/// An object is carried in runs of parts. Each is a loan of its own, so a reader can pass it on while the later ones arrive.
struct carried_run {
    static constexpr std::size_t min_bytes = 4 * object_part::most_bytes, max_bytes = 16 * object_part::most_bytes;
    static constexpr std::size_t at_once = 4;

    static std::size_t parts_in(std::size_t object_bytes) noexcept {
        return std::clamp(object_bytes / 64, min_bytes, max_bytes) / object_part::most_bytes;
    }
    /// Each reader of a chain lags by one run. The last one then takes at most a quarter longer than the first.
    static std::uint32_t max_chain(std::size_t object_bytes) noexcept {
        return static_cast<std::uint32_t>(object_part::count(object_bytes) / parts_in(object_bytes) / 4);
    }
};

/// Returns the carrier that the program set, or else the peer's default; null if there is neither.
inline std::shared_ptr<carrier> carrier_of(call_service& calls) {
    const std::shared_ptr<carrier> chosen = carrier::of_process();
    return chosen != nullptr ? chosen : rdma_service::of(calls).setup.transport;
}

/// Returns the carrier for a read of this size. If there is none although the read is large enough, it counts that fallback.
inline std::shared_ptr<carrier> carrier_for(call_service& calls, std::size_t bytes) {
    const std::shared_ptr<carrier> by = carrier_of(calls);
    if (by != nullptr) return bytes >= by->least_bytes() ? by : nullptr;
    rdma_service& rdma = rdma_service::of(calls);
    if (bytes >= rdma_min_bytes && !rdma.setup.reason.empty()) rdma.count_fallback(rdma.setup.reason, rdma.setup.message);
    return nullptr;
}

// ---- the source

struct lent_region {
    std::uint64_t bytes = 0;
    std::vector<std::byte> where;
};
struct lent_bytes {
    enum class outcome : std::uint8_t { missing, no_carrier, share_failed, lent };
    outcome is = outcome::missing;
    std::uint64_t loan = 0;
    std::vector<lent_region> regions;  ///< one after the other
    std::string why;                   ///< sharing failed
};
using keeper_list = std::vector<std::shared_ptr<const void>>;

/// Shares the bytes straight from a device, if the host does not have them and that works.
inline task<std::optional<carrier::shared>> share_distant(const object_state* object, std::shared_ptr<carrier> by, std::size_t first,
                                                          std::size_t bytes, keeper_list* memory) {
    if (object->here() != nullptr) co_return std::nullopt;
    const std::vector<std::shared_ptr<const distant_content>> all = object->distant();
    for (const std::shared_ptr<const distant_content>& each : all) {
        if (!each->is_whole() && (object->is_here() || object->is_arriving())) continue;  // as object_state::part
        try {
            carrier::shared shared = co_await each->share(by, first, bytes);
            memory->push_back(each);
            co_return shared;
        } catch (const error&) {  // NOLINT(bugprone-empty-catch): they are copied to the host
        }
    }
    co_return std::nullopt;
}

/// Waits for the bytes, and copies them to the host if they are on a device or on disk. Empty: they do not come.
inline task<std::vector<bytes_view>> gather_parts(object_state* object, std::size_t first, std::size_t bytes, keeper_list* memory) {
    std::vector<bytes_view> pieces;
    for (std::size_t at = first; at < first + bytes;) {
        auto part = co_await object->part(at / object_part::most_bytes);
        const std::size_t skipped = at % object_part::most_bytes;
        if (part.first.size() <= skipped) co_return std::vector<bytes_view>();
        const bytes_view piece = part.first.subspan(skipped, std::min(part.first.size() - skipped, first + bytes - at));
        if (!pieces.empty() && pieces.back().data() + pieces.back().size() == piece.data()) {
            pieces.back() = {pieces.back().data(), pieces.back().size() + piece.size()};
        } else {
            pieces.push_back(piece);
        }
        memory->push_back(std::move(part.second));
        at += piece.size();
    }
    co_return pieces;
}

/// Lends some bytes of an object that this peer has or is receiving.
inline task<lent_bytes> lend_bytes(object_id id, std::uint64_t first, std::uint64_t bytes, std::string carrier_name) {
    call_service& calls = calls_of(co_await get_context());
    const std::shared_ptr<object_state> object = objects::of(calls)->find(id);
    const std::shared_ptr<carrier> by = carrier_of(calls);
    lent_bytes answer;
    if (object == nullptr || bytes > carried_run::max_bytes || first > object->bytes() || bytes > object->bytes() - first) co_return answer;
    if (by == nullptr || by->name() != carrier_name) {
        answer.is = lent_bytes::outcome::no_carrier;
        co_return answer;
    }
    const auto memory = std::make_shared<keeper_list>(), registrations = std::make_shared<keeper_list>();
    const auto add = [&](std::size_t size, carrier::shared shared) {
        answer.regions.push_back({size, std::move(shared.where)});
        registrations->push_back(std::move(shared.keeper));
    };
    std::optional<carrier::shared> direct = co_await share_distant(object.get(), by, first, bytes, memory.get());
    if (direct) {
        add(bytes, std::move(*direct));
    } else {
        const std::vector<bytes_view> pieces = co_await gather_parts(object.get(), first, bytes, memory.get());
        if (pieces.empty()) co_return answer;
        auto pin = [&] {
            // NOLINTNEXTLINE(cppcoreguidelines-pro-type-const-cast): others only read it
            for (const bytes_view each : pieces) add(each.size(), by->share({const_cast<std::byte*>(each.data()), each.size()}));
        };
        try {
            if (bytes < rdma_slow_registration_bytes) {
                pin();
            } else {
                co_await blocking(pin);
            }
        } catch (const error& e) {
            answer.is = lent_bytes::outcome::share_failed;
            answer.why = e.what();
            co_return answer;
        }
    }
    answer.loan = objects::of(calls)->lend(memory, registrations);
    answer.is = lent_bytes::outcome::lent;
    co_return answer;
}

// ---- the reader

/// The carrier has failed, and the source may still serve the bytes over its link.
struct carrier_failure : std::runtime_error {
    carrier_failure(const char* fallback, const std::string& message) : std::runtime_error(message), reason(fallback) {}
    const char* reason;
};

/// The reads of one object from one source.
struct carried_reads {
    call_service& calls;
    carrier& by;
    peer_id source;
    object_id id;
    write_fence writes{};

    /// Fills slices whose offsets count from the start of the object, and which span at most `carried_run::max_bytes`. Throws
    /// carrier_failure, errc::object_lost if the source has no copy, and what calls throw.
    task<void> read(std::vector<carrier::slice> slices, const device_memory* device, std::shared_ptr<const void> keeper) const {
        std::uint64_t first = UINT64_MAX, end = 0;
        for (const carrier::slice& each : slices) {
            first = std::min(first, each.offset);
            end = std::max(end, each.offset + each.to.size());
        }
        const std::string name = by.name();
        const lent_bytes lent = co_await remote(on(source), control_fn<lend_bytes>(), id, first, end - first, name);
        if (lent.is != lent_bytes::outcome::lent) throw_refusal(lent);
        borrowed_region loan(calls, source, lent.loan);
        try {
            std::vector<task<void>> reads;
            keeper = loan.track(writes.guard(std::move(keeper)));
            for (const lent_region& each : lent.regions) {
                reads.push_back(by.read_slices(each.where, clip(slices, first, each.bytes), device, keeper));
                first += each.bytes;
            }
            keeper = nullptr;
            if (first != end) throw error(errc::bad_message, "the holder lent other bytes than were asked for");
            co_await when_any(when_all(std::move(reads)), loan.keep(), wait_for_loss());
        } catch (const error& e) {
            throw carrier_failure("read_failed", e.what());
        }
        if (!co_await loan.end()) throw carrier_failure("expired", "the holder released the memory before the read had finished");
    }

private:
    [[noreturn]] void throw_refusal(const lent_bytes& answer) const {
        const std::string who = concat({"peer ", to_string(source)});
        if (answer.is == lent_bytes::outcome::share_failed) throw carrier_failure("share_failed", concat({who, ": ", answer.why}));
        if (answer.is == lent_bytes::outcome::missing) throw error(errc::object_lost, who + " has no copy of the object", source);
        throw carrier_failure("holder_without_rdma",
                              concat({who, " does not use ", by.name(), "; check its card, flags and limit of locked memory"}));
    }

    /// Returns what the slices need of a region, with offsets from its start.
    static std::vector<carrier::slice> clip(const std::vector<carrier::slice>& slices, std::uint64_t first, std::uint64_t bytes) {
        std::vector<carrier::slice> inside;
        for (const carrier::slice& each : slices) {
            const std::uint64_t begin = std::max(first, each.offset), end = std::min(first + bytes, each.offset + each.to.size());
            if (begin < end) inside.push_back({begin - first, each.to.subspan(begin - each.offset, end - begin)});
        }
        return inside;
    }

    /// Throws when the source has gone, which nobody tells a carrier.
    task<void> wait_for_loss() const {
        for (;;) {
            co_await schedule_after(std::chrono::milliseconds(100));
            if (calls.has_gone(source)) throw error(errc::peer_lost, concat({"peer ", to_string(source), " has gone"}), source);
        }
    }
};

}  // namespace covey::detail
