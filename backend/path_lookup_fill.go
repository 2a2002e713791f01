// SPDX-License-Identifier: MPL-2.0

package backend

import "context"

// maxShardLists bounds how many lists of members are read for one page.
const maxShardLists = 64

// fill adds a page of all keys to found, role by role and shard by shard. It returns where the
// next page begins, or "" at the end. Verifiers use it to fill their memory. Keys with an
// imported token are left out, because their digests are only for those who present them.
func (b *Backend) fill(ctx context.Context, c *call, found *lookedUp) (next string, err error) {
	limit := c.number(fieldLimit)
	if limit < 1 || limit > maxItems {
		return "", badInput("limit must be from 1 to %d", maxItems)
	}
	from, err := parseMemberCursor(c.text(fieldAfter))
	if err != nil {
		return "", err
	}
	roles, err := c.store.Roles(ctx)
	if err != nil {
		return "", err
	}
	page, err := c.membersFrom(ctx, roles, from, limit, maxShardLists)
	if err != nil {
		return "", err
	}
	members, err := c.readMembers(ctx, page.ids, c.store.Key)
	if err != nil {
		return "", err
	}
	for i, m := range members {
		if m.damaged {
			found.unreadable++
		}
		if m.key == nil || m.key.Imported {
			continue
		}
		before := found.limited
		if err := found.add(ctx, c, m.key, nil); err != nil {
			return "", err
		}
		if found.limited > before {
			found.limited = before
			return page.cursors[i].text(), nil // the page is full before its end
		}
	}
	if page.more {
		return page.next.text(), nil
	}
	return "", nil
}
