// Recognizes `clip_grad_norm_` when the norm is below its limit and no value changes. Its only trace is then that it reads every gradient
// through one call of `data()` and writes it through the next, without a collective in between.
#pragma once

#include <covey/train/session.hpp>

#include <ATen/core/Tensor.h>

#include <cstdint>
#include <memory>
#include <mutex>
#include <utility>

namespace covey::libtorch::detail {

/// Shared by the gradients of one model, which may outlive its session.
struct gradient_watch {
    std::mutex mutex;
    const train::session* run = nullptr;
    std::uint64_t accesses = 0;
};

class watched_gradient final : public c10::TensorImpl {
public:
    watched_gradient(const at::Tensor& of, std::shared_ptr<gradient_watch> watch)
        : TensorImpl(c10::Storage(of.storage()), of.key_set(), of.dtype()), m_watch(std::move(watch)) {
        set_sizes_and_strides(of.sizes(), of.strides(), of.storage_offset());
    }

    /// Returns how often it was clipped together with other gradients, or `also_alone`. Returns -1 for any other tensor.
    static std::int64_t clips_of(const at::Tensor& gradient, bool also_alone) {
        const auto* const watched = dynamic_cast<const watched_gradient*>(gradient.unsafeGetTensorImpl());
        if (watched == nullptr) return -1;
        const std::lock_guard lock(watched->m_watch->mutex);
        const clips found = watched->count();
        return found.together + (also_alone ? found.alone : 0);
    }

    using TensorImpl::shallow_copy_and_detach;
    c10::intrusive_ptr<TensorImpl> shallow_copy_and_detach(c10::VariableVersion&& version, bool allows_changes) const override {
        if (!c10::impl::tls_is_dispatch_key_excluded(c10::DispatchKey::ADInplaceOrView)) {  // not for detach()
            const std::lock_guard lock(m_watch->mutex);
            m_earlier = count();
            const std::uint64_t operations = m_watch->run != nullptr ? m_watch->run->operations() : 0;
            m_previous = std::exchange(m_latest, {version, ++m_watch->accesses, operations});
        }
        return TensorImpl::shallow_copy_and_detach(std::move(version), allows_changes);
    }

private:
    struct clips {
        std::int64_t together = 0, alone = 0;
    };
    struct access {
        c10::VariableVersion version{1U};  ///< shared with the result of data()
        std::uint64_t number = 0;
        std::uint64_t operations = 0;
    };

    clips count() const {
        clips found = m_earlier;
        const bool is_read_then_write = m_previous.version.current_version() == 0 && m_latest.version.current_version() != 0;
        if (is_read_then_write && m_previous.operations == m_latest.operations)
            ++(m_latest.number == m_previous.number + 1 ? found.alone : found.together);
        return found;
    }

    std::shared_ptr<gradient_watch> m_watch;
    mutable access m_previous, m_latest;
    mutable clips m_earlier;
};

}  // namespace covey::libtorch::detail
