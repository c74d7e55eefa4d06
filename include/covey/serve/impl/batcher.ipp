// Collects the requests to one method of one instance, and runs them in batches.
#pragma once

#include <covey/core/metrics.hpp>
#include <covey/serve/detail/batch_policy.hpp>
#include <covey/serve/detail/instance.hpp>
#include <covey/serve/detail/wait.hpp>
#include <covey/util/text.hpp>

#include <exception>
#include <utility>
#include <vector>

namespace covey::serve::detail {

/// Batches run in a task of their own, so that no member's deadline or cancellation affects another. Thread-safe.
class batcher {
public:
    batcher(instance& owner, const settings& config, batch_function method)
        : m_owner(&owner),
          m_method(method),
          m_name(config.name),
          m_sizes("covey_serve_batch_size", "Requests in each batch.", {{"deployment", config.name}},
                  {1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024}),
          m_policy(config->max_batch_size, config->max_batch_wait) {}

    void add(const std::shared_ptr<batch_item>& item) {
        const std::lock_guard lock(m_mutex);
        if (m_owner->is_evicted()) return item->done.set();
        const time_point before = m_policy.due();
        m_policy.add(item, now(), item->deadline);
        if (m_policy.due() < before) m_changed.set();
        // Requests are still served after peer::request_stop. A closing peer cancels them.
        if (!std::exchange(m_is_running, true)) m_owner->host().spawn(shield(run(m_owner->shared_from_this())));
    }
    void cancel(const std::shared_ptr<batch_item>& item) {
        const std::lock_guard lock(m_mutex);
        m_policy.cancel(item);
        item->cancelled.set();
        m_changed.set();
    }
    /// Returns the queued requests to their routers.
    void refuse_queued() {
        const std::lock_guard lock(m_mutex);
        while (!m_policy.empty()) {
            for (const std::shared_ptr<batch_item>& item : m_policy.take()) item->done.set();
        }
    }

private:
    time_point now() const noexcept { return m_owner->host().calls().env().now(); }
    bool is_wanted(const batch_item& item) const noexcept {
        return !item.cancelled.is_set() && (item.deadline == never || now() < item.deadline);
    }

    task<void> run(std::shared_ptr<instance> owner) {
        for (;;) {
            co_await schedule();  // requests that wait for this worker join first
            time_point due;
            {
                const std::lock_guard lock(m_mutex);
                m_is_running = !m_policy.empty();
                if (!m_is_running) break;
                due = m_policy.due();
                m_changed.reset();
            }
            if (const time_point current = now(); current < due) {
                co_await wait_for(&m_changed, due - current);
                continue;
            }
            const async_mutex::guard turn = co_await owner->lock();
            const std::vector<std::shared_ptr<batch_item>> batch = take();
            if (!batch.empty()) co_await run_isolated(batch);
        }
    }

    std::vector<std::shared_ptr<batch_item>> take() {
        const std::lock_guard lock(m_mutex);
        std::vector<std::shared_ptr<batch_item>> batch = m_policy.take();
        std::erase_if(batch, [this](const std::shared_ptr<batch_item>& item) {
            if (is_wanted(*item)) return false;
            item->done.set();
            return true;
        });
        return batch;
    }

    /// If the method throws, the idempotent members run again alone, so that only the one at fault fails.
    task<void> run_isolated(batch_view batch) {
        std::exception_ptr thrown;
        bool has_returned = false;
        m_sizes.observe(static_cast<double>(batch.size()));
        try {
            co_await when_any(wait_until_cancelled(batch), m_owner->until_expiry(invoke(batch, &has_returned)));
        } catch (...) {
            thrown = std::current_exception();
        }
        // A method may return although it was cancelled, and has then used up its inputs.
        const bool may_isolate = thrown && !has_returned && batch.size() > 1;
        std::exception_ptr reported = batch.size() == 1 ? thrown : nullptr;
        for (std::size_t i = 0; i < batch.size(); ++i) {
            batch_item& item = *batch[i];
            if (may_isolate && item.header.is_idempotent && is_wanted(item)) {
                co_await run_isolated(batch.subspan(i, 1));
                continue;
            }
            if (thrown && !reported) reported = without_details(thrown);
            if (thrown) item.failure = reported;
            item.done.set();
        }
    }

    /// Any member may have caused a batch's exception, so its type and text go only to the log. The members learn whether a later stage
    /// was unavailable.
    std::exception_ptr without_details(const std::exception_ptr& thrown) const {
        if (m_owner->has_expired()) return std::make_exception_ptr(m_owner->expiry_error());
        const std::string text = message(m_name, "the request's batch failed; see the log of its instance");
        std::exception_ptr neutral = std::make_exception_ptr(basic_error<>(text));
        std::string cause = "an exception not derived from std::exception";
        try {
            std::rethrow_exception(thrown);
        } catch (const stopped&) {
            return thrown;
        } catch (const std::exception& e) {
            cause = util::printable(e.what(), 2048);
            const auto* const own = dynamic_cast<const error*>(&e);
            if (own != nullptr && is_forwarded(e)) neutral = std::make_exception_ptr(error(static_cast<errc>(own->code().value()), text));
        } catch (...) {}
        m_owner->host().calls().env().log(log_level::warning,
                                          message(m_name, "a batch failed: " + cause + "; return covey::result to fail only one request"));
        return neutral;
    }

    task<void> invoke(batch_view batch, bool* has_returned) {
        const task_context& here = co_await get_context();
        const peer_id self = m_owner->host().calls().self();
        context about(self, self, here);
        m_owner->show_resources(about);
        co_await m_method(&m_owner->object(), &about, batch);
        *has_returned = true;
    }
    static task<void> wait_until_cancelled(batch_view batch) {
        for (const std::shared_ptr<batch_item>& item : batch) co_await item->cancelled.wait();
    }

    instance* m_owner;
    batch_function m_method;
    std::string m_name;
    metrics::histogram m_sizes;
    std::mutex m_mutex;
    batch_policy<std::shared_ptr<batch_item>> m_policy;
    bool m_is_running = false;
    event m_changed;
};

COVEY_INLINE void instance::evict() {
    m_is_evicted = true;
    m_closing.set();
    const std::lock_guard lock(m_mutex);
    for (const auto& [method, queue] : m_batchers) queue->refuse_queued();
}

COVEY_INLINE task<void> instance::run_batched(batch_function method, std::shared_ptr<batch_item> item) {
    batcher* queue = nullptr;
    {
        const std::lock_guard lock(m_mutex);
        std::shared_ptr<batcher>& known = m_batchers[method];
        if (known == nullptr) known = std::make_shared<batcher>(*this, m_settings, method);
        queue = known.get();
    }
    queue->add(item);
    try {
        co_await item->done.wait();
    } catch (const stopped&) {
        queue->cancel(item);
        throw;
    }
    if (item->failure) std::rethrow_exception(std::exchange(item->failure, nullptr));
}

}  // namespace covey::serve::detail
