// The carrier of objects over ports: it divides a read between the cards, and gives the share of a card that fails to the others.
#pragma once

#include <covey/fabric/detail/card_choice.hpp>
#include <covey/fabric/impl/provider.ipp>
#include <covey/fabric/port.hpp>
#include <covey/object/carrier.hpp>
#include <covey/object/detail/rdma_service.hpp>
#include <covey/object/impl/write_fence.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/when_all.hpp>
#include <covey/util/backoff.hpp>
#include <covey/wire/codec.hpp>

#include <sched.h>

#include <algorithm>
#include <atomic>
#include <bit>
#include <chrono>
#include <cstdio>
#include <exception>
#include <list>
#include <map>
#include <mutex>
#include <utility>

namespace covey::fabric {

using port_list = std::vector<std::shared_ptr<const port>>;

/// What `carrier::shared::where` encodes: the same bytes, as each card offers them.
struct offered_memory {
    std::vector<detail::other_card> cards;
    std::vector<remote_memory> regions;
};

class object_carrier final : public carrier {
public:
    /// `over` is not empty.
    explicit object_carrier(port_list over) : m_ports(std::move(over)), m_name(m_ports.front()->provider()) {
        // Ports with different buffers reject each other's connections, which would look like an outage.
        if (m_name.ends_with(";ofi_rxm") && has_small_buffers()) m_name += " with small buffers";
        for (const auto& each : m_ports)
            m_cards.push_back({each->card().device, detail::subnet(each->card().address), each->card().numa_node});
    }

    std::string name() const override { return m_name; }
    std::size_t least_bytes() const override { return (m_ports.front()->is_hardware() ? 1 : 8) * detail::rdma_min_bytes; }
    shared share(std::span<std::byte> memory) override { return offer(memory, nullptr); }
    shared share_device(const device_memory& memory) override { return offer(memory.bytes, &memory); }
    task<void> read(std::vector<std::byte> where, std::span<std::byte> to, std::shared_ptr<const void> keeper) override {
        return read_slices(std::move(where), {{0, to}}, nullptr, std::move(keeper));
    }

    task<void> read_slices(std::vector<std::byte> where, std::vector<slice> slices, const device_memory* device,
                           std::shared_ptr<const void> keeper) override {
        offered_memory from;
        wire::decode_into(where, from);
        check_bounds(from, slices);
        std::list<rail> rails = usable_rails(from), failed;
        while (!slices.empty()) {
            divide(std::exchange(slices, {}), rails);
            std::vector<task<void>> reads;
            for (rail& each : rails) {
                if (!each.slices.empty()) reads.push_back(try_read(&each, device, keeper));
            }
            co_await when_all(std::move(reads));
            for (auto next = rails.begin(); next != rails.end();) {
                const auto at = next++;
                if (at->failure != nullptr) failed.splice(failed.end(), rails, at);
            }
            if (rails.empty()) {
                for (const rail& each : failed) {
                    if (each.was_slow) avoid(each, std::chrono::seconds(40));  // with a failing read, less than a minute
                }
                std::rethrow_exception(failed.front().failure);
            }
            for (rail& each : failed) {
                // A late write of this card could bring other bytes, once the holder has reused its memory.
                co_await each.writes.wait();
                slices.insert(slices.end(), each.slices.begin(), each.slices.end());
                each.slices.clear();
            }
        }
        for (const rail& each : failed) {
            if (avoid(each, std::chrono::minutes(5))) warn_of_failover(each);
        }
    }

private:
    using clock = std::chrono::steady_clock;
    /// A card is worth its registration from this size on.
    static constexpr std::size_t min_card_bytes = std::size_t{512} << 10;

    /// One of this host's cards and one of the holder's, during one read.
    struct rail {
        std::size_t card = 0;
        remote_memory from;
        std::vector<slice> slices;
        detail::write_fence writes;
        std::exception_ptr failure;
        std::string cause;
        bool was_slow = false;
    };
    struct avoidance {
        clock::time_point until{};
        duration pause{};
    };

    static int current_numa_node() noexcept {
        unsigned node = 0;
        return ::getcpu(nullptr, &node) == 0 ? static_cast<int>(node) : -1;
    }

    /// Registers the memory with as many cards as its size is worth, and with a spare.
    shared offer(std::span<std::byte> memory, const device_memory* device) const {
        const std::size_t wanted = std::max<std::size_t>(memory.size() / min_card_bytes, 2);
        const auto regions = std::make_shared<std::vector<std::shared_ptr<const region>>>();
        offered_memory offered;
        std::exception_ptr failure;
        for (const std::size_t i : detail::nearest_first(m_cards, current_numa_node())) {
            if (regions->size() == wanted) break;
            const port& with = *m_ports[i];
            try {
                regions->push_back(device != nullptr ? with.share_device_read_only(*device) : with.share_read_only(memory));
                offered.cards.push_back({with.card().device, with.card().address});
                offered.regions.push_back(regions->back()->where());
            } catch (const error&) {
                failure = std::current_exception();
            }
        }
        if (regions->empty()) std::rethrow_exception(failure);
        byte_buffer where;
        wire::encode(where, offered);
        const bytes_view view = where.view();
        return {{view.begin(), view.end()}, regions};
    }

    static void check_bounds(const offered_memory& from, std::span<const slice> slices) {
        bool fits = !from.cards.empty() && from.cards.size() == from.regions.size();
        for (const remote_memory& region : from.regions) {
            for (const slice& each : slices) fits = fits && each.offset <= region.bytes && each.to.size() <= region.bytes - each.offset;
        }
        if (!fits) throw error(errc::bad_message, "the remote memory is smaller than the read");
    }

    std::list<rail> usable_rails(const offered_memory& from) {
        const std::vector<detail::card_pair> pairs = detail::pair_cards(m_cards, from.cards, current_numa_node());
        std::list<rail> rails;
        const std::lock_guard lock(m_mutex);
        for (const detail::card_pair& each : pairs) {
            const auto found = m_avoided.find({each.own, from.regions[each.other].address});
            if (found != m_avoided.end() && clock::now() < found->second.until) continue;
            rail& added = rails.emplace_back();
            added.card = each.own;
            added.from = from.regions[each.other];
        }
        if (rails.empty()) throw error(errc::unreachable, "a read from this holder failed less than a minute ago");
        return rails;
    }

    /// Gives equal shares to as many of the first rails as the size is worth.
    static void divide(const std::vector<slice>& slices, std::list<rail>& rails) {
        std::size_t total = 0;
        for (const slice& each : slices) total += each.to.size();
        const std::size_t shares = std::clamp<std::size_t>(total / min_card_bytes, 1, rails.size());
        const std::size_t share_bytes = (total + shares - 1) / shares;
        for (rail& each : rails) each.slices.clear();
        auto at = rails.begin();
        std::size_t room = share_bytes;
        for (slice rest : slices) {
            while (!rest.to.empty()) {
                if (room == 0) {
                    ++at;
                    room = share_bytes;
                }
                const std::size_t taken = std::min(room, rest.to.size());
                at->slices.push_back({rest.offset, rest.to.first(taken)});
                rest = {rest.offset + taken, rest.to.subspan(taken)};
                room -= taken;
            }
        }
    }

    /// Returns the region of each slice. Neighbours share one if less than a page separates them, because that gap is mapped too.
    static std::vector<std::shared_ptr<const region>> pin(const port& with, std::span<const slice> slices, const device_memory* device,
                                                          const std::shared_ptr<const void>& keeper) {
        constexpr std::uintptr_t min_page_bytes = 4096;
        std::vector<std::shared_ptr<const region>> regions;
        if (device != nullptr) regions.assign(slices.size(), with.share(*device, access::none, keeper));
        const auto begin_of = [&](std::size_t i) { return std::bit_cast<std::uintptr_t>(slices[i].to.data()); };
        const auto end_of = [&](std::size_t i) { return begin_of(i) + slices[i].to.size(); };
        while (regions.size() < slices.size()) {
            const std::size_t first = regions.size();
            std::size_t last = first;
            while (last + 1 < slices.size() && begin_of(last + 1) - end_of(last) < min_page_bytes) ++last;
            regions.resize(last + 1, with.share({slices[first].to.data(), end_of(last) - begin_of(first)}, access::none, keeper));
        }
        return regions;
    }

    task<void> read_over(const rail* via, const device_memory* device, std::shared_ptr<const void> keeper) const {
        const port& with = *m_ports[via->card];
        std::size_t bytes = 0;
        for (const slice& each : via->slices) bytes += each.to.size();
        std::vector<std::shared_ptr<const region>> regions;
        auto pin_all = [&] { regions = pin(with, via->slices, device, keeper); };
        if (bytes < detail::rdma_slow_registration_bytes) {
            pin_all();
        } else {
            co_await blocking(pin_all);
        }
        // The link is the better way to a holder that is slow to connect, and a card that gets no answer may never report it.
        constexpr read_limits limits{.connect_timeout = std::chrono::seconds(3), .stall_timeout = std::chrono::seconds(10)};
        std::vector<task<void>> reads;
        for (std::size_t i = 0; i < regions.size(); ++i) {
            const slice& each = via->slices[i];
            const auto at = static_cast<std::size_t>(each.to.data() - regions[i]->bytes().data());
            reads.push_back(with.read(via->from.part(each.offset, each.to.size()), regions[i], at, limits));
        }
        co_await when_all(std::move(reads));
    }

    /// Records a failure in the rail.
    task<void> try_read(rail* via, const device_memory* device, std::shared_ptr<const void> keeper) {
        const clock::time_point begun = clock::now();
        try {
            co_await read_over(via, device, via->writes.guard(std::move(keeper)));
            const std::lock_guard lock(m_mutex);
            m_avoided.erase({via->card, via->from.address});
        } catch (const error& e) {
            via->failure = std::current_exception();
            via->cause = e.what();
            via->was_slow = clock::now() - begun > std::chrono::seconds(1);
        }
    }

    /// Two cards may be on different networks, and not every read should wait for that failure. Returns true for a first failure.
    bool avoid(const rail& failed, duration max_pause) {
        const util::backoff pauses{.min = std::chrono::seconds(5), .max = max_pause};
        const clock::time_point now = clock::now();
        const std::lock_guard lock(m_mutex);
        std::erase_if(m_avoided, [now](const auto& each) { return each.second.until + std::chrono::minutes(10) < now; });
        const auto [at, is_new] = m_avoided.try_emplace({failed.card, failed.from.address});
        if (now < at->second.until) return false;  // several reads failed together
        at->second.pause = pauses.after(at->second.pause);
        at->second.until = now + at->second.pause;
        return is_new;
    }

    void warn_of_failover(const rail& failed) {
        if (m_has_warned.exchange(true)) return;
        const std::string text =
            detail::concat({"covey: warning: other cards have finished a transfer (logged once): ", failed.cause, "\n"});
        static_cast<void>(std::fputs(text.c_str(), stderr));
    }

    const port_list m_ports;
    std::vector<detail::own_card> m_cards;  // of each port
    std::string m_name;
    std::atomic<bool> m_has_warned{false};
    std::mutex m_mutex;                                                             // guards m_avoided
    std::map<std::pair<std::size_t, std::vector<std::byte>>, avoidance> m_avoided;  // by own card and the other's address
};

}  // namespace covey::fabric
