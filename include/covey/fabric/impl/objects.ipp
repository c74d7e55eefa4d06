#pragma once

#include <covey/fabric/objects.hpp>
#include <covey/object/carrier.hpp>
#include <covey/wire/codec.hpp>

#include <utility>

namespace covey::fabric {

class object_carrier final : public carrier {
public:
    explicit object_carrier(std::shared_ptr<const port> over) : m_over(std::move(over)) {}

    std::string name() const override { return m_over->provider(); }
    std::size_t least_bytes() const override { return std::size_t{m_over->is_hardware() ? 1u : 8u} << 20; }
    shared share(std::span<std::byte> memory) override { return tell(m_over->share(memory, access::read)); }
    shared share_device(const device_memory& memory) override { return tell(m_over->share(memory, access::read)); }
    task<void> read(std::vector<std::byte> where, std::span<std::byte> to, std::shared_ptr<const void> keeper) override {
        remote_memory from;
        wire::decode_into(where, from);
        if (from.bytes != to.size()) throw error(errc::bad_message, "the remote memory size differs from the object's");
        return m_over->read(std::move(from), m_over->share(to, access::none, std::move(keeper)));
    }

private:
    static shared tell(std::shared_ptr<const region> all) {
        byte_buffer where;
        wire::encode(where, all->where());
        const bytes_view view = where.view();
        return {{view.begin(), view.end()}, std::move(all)};
    }

    const std::shared_ptr<const port> m_over;
};

COVEY_INLINE void carry_objects(std::shared_ptr<const port> over) {
    carrier::set(over != nullptr ? std::make_shared<object_carrier>(std::move(over)) : nullptr);
}

}  // namespace covey::fabric
